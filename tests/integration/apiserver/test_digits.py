"""Texts that `str.isdigit` accepts and `int` rejects. The codes are upstream's."""

import httpx
import pytest

from apimachinery import Obj
from kinds.apps.daemon_set import TEMPLATE_GENERATION

pytestmark = pytest.mark.parametrize("digits", ["9" * 5000, "\N{SUPERSCRIPT TWO}"], ids=["long", "raised"])
TEMPLATE = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
WORKLOAD = {"selector": {"matchLabels": {"a": "b"}}, "template": TEMPLATE}


def test_unicode_digits_in_objects(api: httpx.Client, namespace: str, digits: str) -> None:
    def created(group: str, plural: str, spec: Obj, **metadata: object) -> int:
        body = {"metadata": {"generateName": "a", **metadata}, "spec": spec}
        response = api.post(f"/apis/{group}/v1/namespaces/{namespace}/{plural}", json=body)
        return response.status_code

    block = {"ipBlock": {"cidr": f"10.0.0.0/{digits}"}}
    costly = {"labels": {"a": "b"}, "annotations": {"controller.kubernetes.io/pod-deletion-cost": digits}}
    assert [
        created("apps", "deployments", WORKLOAD, resourceVersion=digits),
        created("apps", "deployments", WORKLOAD | {"strategy": {"rollingUpdate": {"maxUnavailable": f"{digits}%"}}}),
        created("apps", "daemonsets", WORKLOAD, annotations={TEMPLATE_GENERATION: digits}),
        created("policy", "poddisruptionbudgets", {"minAvailable": f"{digits}%"}),
        created("networking.k8s.io", "networkpolicies", {"ingress": [{"from": [block]}]}),
        created("apps", "replicasets", WORKLOAD | {"template": TEMPLATE | {"metadata": costly}}),
    ] == [201, 422, 400, 422, 422, 422]


def test_unicode_digits_in_queries(api: httpx.Client, namespace: str, digits: str) -> None:
    someone = {"impersonate-user": "system:kube-scheduler"}  # APF estimates lists except for system:masters
    assert [
        api.get("/api/v1/namespaces", params={"limit": digits}, headers=someone).status_code,
        api.post(f"/api/v1/namespaces/{namespace}/pods/a/portforward", params={"ports": digits}).status_code,
    ] == [400, 400]
