"""Who may publish the CAs of a signer, request certificates for pods, and answer such requests."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import Obj, timestamps
from apiserver.admission.chain import AdmissionChain
from apiserver.interfaces import AdmissionRequest, Operation
from tests.support.manual_clock import ManualClock
from tests.support.pod_signer import NAME
from tests.unit.apiserver.memory_objects import START, MemoryObjects
from tests.unit.apiserver.test_admission import JANE, NODE, admit, build, expect_rejection, request
from tests.unit.apiserver.test_authz import grant, rule, user
from tests.unit.controller_manager.test_certificates import request as encoded_csr

GROUP = "certificates.k8s.io"


@pytest.fixture
def objects() -> MemoryObjects:
    objects = MemoryObjects(ManualClock(START))
    objects.put("namespaces", "web", status={"phase": "Active"})
    objects.put("serviceaccounts", "default", "web")
    return objects


@pytest.fixture
def chain(objects: MemoryObjects) -> AdmissionChain:
    return build(objects)


async def test_trust_bundle_requires_attest_permission(objects: MemoryObjects, chain: AdmissionChain) -> None:
    def bundle(signer: str, old: Any = None, **metadata: Any) -> AdmissionRequest:
        obj = {"metadata": {"name": "b", **metadata}, "spec": {"signerName": signer, "trustBundle": "x"}}
        operation = Operation.UPDATE if old else Operation.CREATE
        return request("clustertrustbundles", obj, group=GROUP, operation=operation, old=old, namespace="")

    await admit(chain, bundle(""))
    error = await expect_rejection(chain, bundle(NAME))
    assert error.code == 403
    assert error.message.endswith(f'user not permitted to attest for signerName "{NAME}"')
    old = bundle(NAME).obj
    await admit(chain, bundle(NAME, old, finalizers=["example.com/x"]))  # as the garbage collector does
    await expect_rejection(chain, bundle(NAME, old, labels={"a": "b"}))
    grant(objects, "r", user("jane"), rule("attest", "signers", GROUP, resourceNames=["example.com/*"]))
    await admit(chain, bundle(NAME))


async def test_a_node_requests_certificates_for_its_pods_only(objects: MemoryObjects, chain: AdmissionChain) -> None:
    objects.put("nodes", "n1")
    volume = {"name": "c", "projected": {"sources": [{"podCertificate": {"signerName": NAME}}]}}
    for name, node in (("p", "n1"), ("q", "n2")):
        objects.put("pods", name, "web", spec={"nodeName": node, "serviceAccountName": "default", "volumes": [volume]})

    def asked(name: str = "p", **change: str) -> AdmissionRequest:
        pod = {"podName": name, "podUID": f"uid-{name}", "serviceAccountName": "default"}
        rest = {"serviceAccountUID": "uid-default", "nodeName": "n1", "nodeUID": "uid-n1", "signerName": NAME}
        obj = {"metadata": {"name": "r"}, "spec": {**pod, **rest, **change}}
        return request("podcertificaterequests", obj, group=GROUP, user=NODE)

    await admit(chain, asked())
    assert "for the API's pods that run on it" in (await expect_rejection(chain, asked("q"))).message
    for field in ("podUID", "serviceAccountName", "serviceAccountUID", "nodeName", "nodeUID"):
        assert f'spec.{field} is "other", but' in (await expect_rejection(chain, asked(**{field: "other"}))).message
    other = asked(signerName="example.com/other")
    assert 'signer "example.com/other" not found in pod spec volume' in (await expect_rejection(chain, other)).message
    grant(objects, "r", user(NODE.name), rule("request-podcertificate-signer", "example.com/other"))
    await admit(chain, other)


async def test_issuing_requires_sign_permission(objects: MemoryObjects, chain: AdmissionChain) -> None:
    def answer(begin: float) -> AdmissionRequest:
        old: Obj = {"metadata": {"name": "r"}, "spec": {"signerName": NAME}}
        new = {**old, "status": {"notBefore": timestamps.format(begin)}}
        requested = request("podcertificaterequests", new, group=GROUP, operation=Operation.UPDATE, old=old)
        requested.subresource = "status"
        return requested

    error = await expect_rejection(chain, answer(START))
    assert error.code == 422
    assert f'spec.signerName: Forbidden: User "{JANE.name}" is not permitted to "sign"' in error.message
    grant(objects, "r", user("jane"), rule("sign", "signers", GROUP, resourceNames=[NAME]))
    await admit(chain, answer(START))
    assert (
        "within 5 minutes of kube-apiserver's current time"
        in (await expect_rejection(chain, answer(START - 301))).message
    )


@pytest.mark.parametrize(
    ("subresource", "field", "verb"),
    [("approval", "conditions", "approve"), ("status", "conditions", "sign"), ("status", "certificate", "sign")],
)
async def test_deciding_a_csr_requires_permission_for_its_signer(
    objects: MemoryObjects, chain: AdmissionChain, subresource: str, field: str, verb: str
) -> None:
    old = {"metadata": {"name": "r"}, "spec": {"signerName": NAME}}
    new = {**old, "status": {field: "changed"}}
    update = request("certificatesigningrequests", new, group=GROUP, operation=Operation.UPDATE, old=old, namespace="")
    update.subresource = subresource
    grant(objects, "r", user("jane"), rule(verb, "signers", GROUP, resourceNames=["example.org/*"]))
    assert f"not permitted to {verb}" in (await expect_rejection(chain, update)).message
    grant(objects, "r", user("jane"), rule(verb, "signers", GROUP, resourceNames=[NAME]))
    await admit(chain, update)


async def test_no_client_certificate_for_system_masters(chain: AdmissionChain) -> None:
    def creation(group: str, signer: str = "kubernetes.io/kube-apiserver-client") -> AdmissionRequest:
        obj = {"metadata": {"name": "r"}, "spec": {"signerName": signer, "request": encoded_csr("jane", [group])}}
        return request("certificatesigningrequests", obj, group=GROUP, namespace="")

    await admit(chain, creation("dev"))
    await admit(chain, creation("system:masters", NAME))
    await expect_rejection(chain, creation("system:masters"))
