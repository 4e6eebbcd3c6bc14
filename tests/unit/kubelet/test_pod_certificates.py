"""Projected volumes with certificates of the pod and with authorities."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from kubelet.pod import Pod
from kubelet.volumes.projected_credentials import (
    CERTIFICATE_REQUESTS_PATH,
    MAX_JITTER,
    TRUST_BUNDLES_PATH,
    ProjectedCredentials,
)
from kubelet.volumes.projected_files import VolumeError, VolumePendingError
from tests.support.manual_clock import ManualClock
from tests.support.pod_signer import NAME, Signer
from tests.unit.kubelet.fake_api import FakeApi, RecordedEvents
from tests.unit.kubelet.pods import UID, make_pod

NOW = 1_800_000_000.0
MINE = CERTIFICATE_REQUESTS_PATH.replace("podcert", "namespaces/default/podcert")


class Node:
    """A kubelet's grants, and the signer in the cluster."""

    def __init__(self) -> None:
        self.api, self.clock, self.events = FakeApi(), ManualClock(NOW), RecordedEvents()
        self.api.put("/api/v1/nodes/n", {"metadata": {"name": "n"}})
        self.api.put("/api/v1/namespaces/default/serviceaccounts/default", {"metadata": {"name": "default"}})
        self.signer = Signer(NOW)
        self.woken = asyncio.Event()
        self.grants = ProjectedCredentials(self.api, self.clock, "n", self.events, self.wake)

    def wake(self, uid: str) -> None:
        assert uid == UID
        self.woken.set()

    async def files(self, pod: Pod) -> dict[str, bytes]:
        assert pod.spec.volumes is not None
        volume_files = await self.grants.files_for_volume(pod, pod.spec.volumes[0])
        return {path: content for files in volume_files.values() for path, content in files.items()}

    def requests(self) -> list[str]:
        return [path for path in self.api.objects if path.startswith(MINE)]

    async def change(self, path: str, body: dict[str, Any] | None) -> None:
        self.woken.clear()
        if body is None:
            self.api.drop(path)
        else:
            self.api.put(path, {**self.api.objects.get(path, {}), **body})
        await self.woken.wait()

    async def sign(self, path: str) -> None:
        await self.change(path, {"status": self.signer.status(self.api.objects[path], self.clock.now())})


@pytest.fixture
async def node() -> AsyncIterator[Node]:
    yield Node()
    for task in asyncio.all_tasks() - {asyncio.current_task()}:
        task.cancel()


def with_source(kind: str, **source: Any) -> Pod:
    return make_pod("a", volumes=[{"name": "v", "projected": {"sources": [{kind: source}]}}])


def certified(kind: str = "ECDSAP256") -> Pod:
    paths = {"credentialBundlePath": "all", "keyPath": "key", "certificateChainPath": "chain"}
    return with_source("podCertificate", signerName=NAME, keyType=kind, **paths)


async def test_a_pod_gets_its_certificate_when_it_is_signed(node: Node) -> None:
    pod = certified()
    for _ in range(2):
        with pytest.raises(VolumePendingError, match="not issued yet"):
            await node.files(pod)
    (request,) = node.requests()
    await node.sign(request)
    volume_files = await node.files(pod)
    assert volume_files["all"] == volume_files["key"] + volume_files["chain"]
    leaf, ca = x509.load_pem_x509_certificates(volume_files["chain"])
    leaf.verify_directly_issued_by(ca)
    assert serialization.load_pem_private_key(volume_files["key"], None).public_key() == leaf.public_key()


async def test_certificate_is_renewed_in_time(node: Node) -> None:
    pod = certified()
    with pytest.raises(VolumePendingError):
        await node.files(pod)
    await node.sign(node.requests()[0])
    first = await node.files(pod)
    at = node.grants.renew_at(UID)
    assert NOW + 1800 <= at <= NOW + 1800 + MAX_JITTER
    node.clock.advance(at - NOW)
    assert await node.files(pod) == first
    _, request = node.requests()
    await node.sign(request)
    assert (await node.files(pod))["key"] != first["key"]
    assert not node.events.seen


async def test_aging_certificate_emits_events(node: Node) -> None:
    pod = certified()
    with pytest.raises(VolumePendingError):
        await node.files(pod)
    await node.sign(node.requests()[0])
    first = await node.files(pod)
    for seconds in (2399, 1, 1200, 1200):
        node.clock.advance(seconds)
        assert await node.files(pod) == first
    assert node.events.reasons == ["CertificateOverdueForRefresh", "CertificateExpired"]


async def test_denial_is_final_and_lost_request_recreated(node: Node) -> None:
    pod = certified()
    with pytest.raises(VolumePendingError):
        await node.files(pod)
    await node.change(node.requests()[0], None)
    with pytest.raises(VolumePendingError):
        await node.files(pod)
    response = {"type": "Denied", "status": "True", "reason": "UnsupportedKeyType", "message": "take RSA3072"}
    await node.change(node.requests()[0], {"status": {"conditions": [response]}})
    for _ in range(2):
        with pytest.raises(VolumeError, match='was denied: reason="UnsupportedKeyType", message="take RSA3072"'):
            await node.files(pod)
    assert node.events.reasons == ["Denied"]
    assert len(node.requests()) == 1


@pytest.mark.parametrize(
    ("kind", "made", "size"),
    [
        ("ED25519", ed25519.Ed25519PrivateKey, 0),
        ("RSA3072", rsa.RSAPrivateKey, 3072),
        ("ECDSAP521", ec.EllipticCurvePrivateKey, 521),
    ],
)
async def test_keys(node: Node, kind: str, made: type, size: int) -> None:
    with pytest.raises(VolumePendingError):
        await node.files(certified(kind))
    await node.sign(node.requests()[0])
    key = serialization.load_pem_private_key((await node.files(certified(kind)))["key"], None)
    assert isinstance(key, made)
    assert getattr(key, "key_size", 0) == size


async def test_trust_bundles_by_name_and_signer(node: Node) -> None:
    one, two = node.signer.authority, Signer(NOW).authority
    spec = {"signerName": NAME, "trustBundle": f"the first\n{one}"}
    node.api.put(f"{TRUST_BUNDLES_PATH}/a", {"metadata": {"name": "a", "labels": {"live": "yes"}}, "spec": spec})
    node.api.put(
        f"{TRUST_BUNDLES_PATH}/b", {"metadata": {"name": "b"}, "spec": {"signerName": NAME, "trustBundle": one + two}}
    )

    async def read(**source: Any) -> bytes:
        return (await node.files(with_source("clusterTrustBundle", path="ca", **source)))["ca"]

    assert (await read(name="a")).decode() == one
    assert (await read(signerName=NAME, labelSelector={"matchLabels": {"live": "yes"}})).decode() == one
    assert (await read(signerName=NAME, labelSelector={})).decode() == "".join(sorted([one, two]))
    assert await read(name="none", optional=True) == b""
    for source in ({"name": "none"}, {"signerName": NAME}):  # without a selector, no bundle is meant
        with pytest.raises(VolumeError, match=r"not found|matched zero"):
            await read(**source)
    await node.change(f"{TRUST_BUNDLES_PATH}/a", {"spec": {"signerName": NAME, "trustBundle": two}})
    assert (await read(name="a")).decode() == two
