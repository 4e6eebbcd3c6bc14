"""Warnings about valid objects."""

from __future__ import annotations

import base64
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey

from component_base.pki import CertificateAuthority, subject_name
from component_base.private_keys import load_key
from kinds.resources import require
from kinds.write_strategy import api_warnings
from tests.unit.component_base.rsa_keys import A, B, C, pem
from tests.unit.kinds.prepared_objects import new

DEFINITIONS = require("apiextensions.k8s.io/v1", "customresourcedefinitions")


def definition(*formats: str) -> dict[str, Any]:
    fields = {f"f{index}": {"type": "string", "format": name} for index, name in enumerate(formats)}
    return {"spec": {"versions": [{"schema": {"openAPIV3Schema": {"type": "object", "properties": fields}}}]}}


def test_unrecognized_formats_warn_once() -> None:
    submitted = definition("ipv4", "int32", "made-up", "int32")
    assert api_warnings(DEFINITIONS, submitted) == ['unrecognized format "int32"', 'unrecognized format "made-up"']
    assert api_warnings(DEFINITIONS, submitted, definition("int32")) == ['unrecognized format "made-up"']


def test_sets_of_objects_cannot_be_merged() -> None:
    tags = {"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "object"}}
    schema = {"type": "object", "properties": {"tags": tags, "names": {**tags, "items": {"type": "string"}}}}
    submitted = {"spec": {"versions": [{"schema": {"openAPIV3Schema": schema}}]}}
    (found,) = api_warnings(DEFINITIONS, submitted)
    assert found.startswith('x-kubernetes-list-type: set for items of type "object" is not supported by server-side')
    assert api_warnings(DEFINITIONS, submitted, submitted) == []


def test_most_kinds_have_no_warnings() -> None:
    assert api_warnings(require("v1", "configmaps"), {"metadata": {"finalizers": ["x"]}}) == []


def test_rules_that_name_reviews_have_no_effect() -> None:
    reviews = ["subjectaccessreviews", "pods", "tokenreviews"]
    rules = [
        {"apiGroups": ["authorization.k8s.io", ""], "apiVersions": ["*"], "resources": reviews},
        {"apiGroups": ["*"], "apiVersions": ["v1"], "resources": reviews},
        {"apiGroups": ["authentication.k8s.io"], "apiVersions": ["v1"], "resources": ["*"]},
    ]
    for kind in ("validating", "mutating"):
        info = require("admissionregistration.k8s.io/v1", f"{kind}webhookconfigurations")
        assert api_warnings(info, {"webhooks": [{"rules": rules}]}) == [
            "webhooks[0].rules[0]: subjectaccessreviews.authorization.k8s.io is excluded from admission webhooks; "
            "this rule will have no effect"
        ]


def pod(**fields: Any) -> dict[str, Any]:
    return {"spec": {"containers": [{"name": "c", "image": "i"}], **fields}}


def container(**fields: Any) -> dict[str, Any]:
    return pod(containers=[{"name": "c", "image": "i", **fields}])


SELECTED = {"selector": {"matchLabels": {"a": "b"}}}
OLD_ZONE = "failure-domain.beta.kubernetes.io/zone"
ZONE = 'deprecated since v1.17; use "topology.kubernetes.io/zone" instead'
NAME = "which can result in surprising behavior; a DNS label is recommended: [must not contain dots]"


@pytest.mark.parametrize(
    ("version", "plural", "body", "want"),
    [
        ("v1", "pods", pod(), []),
        (
            "v1",
            "pods",
            pod() | {"metadata": {"name": "a.b"}},
            [f"metadata.name: this is used in the Pod's hostname, {NAME}"],
        ),
        ("v1", "pods", pod(nodeSelector={OLD_ZONE: "x"}), [f"spec.nodeSelector[{OLD_ZONE}]: {ZONE}"]),
        (
            "v1",
            "pods",
            container(resources={"limits": {"memory": "2", "cpu": "1500m"}, "requests": {"memory": "1500m"}}),
            [
                'spec.containers[0].resources.requests[memory]: fractional byte value "1500m" is invalid, must '
                "be an integer"
            ],
        ),
        (
            "v1",
            "pods",
            container(env=[{"name": "A", "value": "1"}, {"name": "A", "value": "$(A)2"}, {"name": "A", "value": "3"}]),
            ['spec.containers[0].env[2]: hides previous definition of "A", which may be dropped when using apply'],
        ),
        (
            "v1",
            "pods",
            container(
                ports=[
                    {"containerPort": 80, "protocol": "TCP"},
                    {"containerPort": 80, "hostPort": 1, "protocol": "TCP"},
                ]
            ),
            ["spec.containers[0].ports[1]: overlapping port definition with spec.containers[0].ports[0]"],
        ),
        (
            "v1",
            "pods",
            pod(
                volumes=[
                    {
                        "name": "v",
                        "configMap": {"name": "m", "items": [{"key": "a", "path": "d"}, {"key": "b", "path": "d/e"}]},
                    }
                ]
            ),
            ['volume "v" (ConfigMap "m"): overlapping paths: "d/e" with "d"'],
        ),
        (
            "v1",
            "pods",
            pod(
                volumes=[
                    {
                        "name": "v",
                        "projected": {
                            "sources": [
                                {},
                                {"secret": {"name": "s", "items": [{"key": "a", "path": "t"}]}},
                                {"serviceAccountToken": {"path": "t"}},
                            ]
                        },
                    }
                ]
            ),
            [
                'volume "v" (Projected) has no sources provided',
                'volume "v" (Projected): overlapping paths: "t" (ServiceAccountToken) with "t" (Secret "s")',
            ],
        ),
        (
            "apps/v1",
            "deployments",
            {"spec": {**SELECTED, "template": {"metadata": {"labels": {"a": "b"}}, **pod(imagePullSecrets=[{}])}}},
            ['spec.template.spec.imagePullSecrets[0].name: invalid empty name ""'],
        ),
        (
            "v1",
            "services",
            {
                "spec": {
                    "type": "ClusterIP",
                    "clusterIP": "10.0.0.1",
                    "clusterIPs": ["10.0.0.1"],
                    "externalIPs": ["010.0.0.1"],
                }
            },
            [
                'spec.externalIPs[0]: non-standard IP address "010.0.0.1" is invalid: use "10.0.0.1"',
                "spec.externalIPs is deprecated and may no longer be implemented in some clusters",
            ],
        ),
        (
            "networking.k8s.io/v1",
            "networkpolicies",
            {"spec": {"ingress": [{"from": [{"ipBlock": {"cidr": "10.0.0.1/8"}}]}]}},
            [
                'spec.ingress[0].from[0].ipBlock.cidr: CIDR value "10.0.0.1/8" is ambiguous in this context '
                '(should be "10.0.0.0/8" or "10.0.0.1/32"?)'
            ],
        ),
        (
            "networking.k8s.io/v1",
            "ingresses",
            {"metadata": {"annotations": {"kubernetes.io/ingress.class": "x"}}},
            ["annotation \"kubernetes.io/ingress.class\" is deprecated, please use 'spec.ingressClassName' instead"],
        ),
        ("v1", "secrets", {"type": "kubernetes.io/tls"}, ["tls: failed to find any PEM data in certificate input"]),
        (
            "v1",
            "persistentvolumes",
            {"spec": {"persistentVolumeReclaimPolicy": "Recycle"}},
            [
                "spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. Instead, the "
                "recommended "
                "approach is to use dynamic provisioning."
            ],
        ),
    ],
)
def test_new_objects(version: str, plural: str, body: dict[str, Any], want: list[str]) -> None:
    info = require(version, plural)
    assert api_warnings(info, new(info, body)) == want


def test_a_tls_key_is_compared_without_a_search_for_primes() -> None:
    """Which would keep the apiserver waiting, and reject this key."""
    key = pem(A * B, C)
    public = load_key(key).public_key()
    assert isinstance(public, RSAPublicKey)
    pair = {"tls.crt": CertificateAuthority.create("test").sign(public, subject_name("x")), "tls.key": key}
    data = {name: base64.b64encode(text).decode() for name, text in pair.items()}
    secrets = require("v1", "secrets")
    assert api_warnings(secrets, new(secrets, {"type": "kubernetes.io/tls", "data": data})) == []


def test_templates_are_looked_at_again_only_when_they_change() -> None:
    deployments = require("apps/v1", "deployments")
    template = {"metadata": {"labels": {"a": "b"}}, **pod(nodeSelector={OLD_ZONE: "x"})}
    old = new(deployments, {"spec": {**SELECTED, "template": template}})
    assert api_warnings(deployments, old, old) == []
    changed = old | {"metadata": old["metadata"] | {"generation": 2}}
    assert api_warnings(deployments, changed, old) == [f"spec.template.spec.nodeSelector[{OLD_ZONE}]: {ZONE}"]
