"""A certificate's whole way: the kubelet of the pod's node asks, somebody's signer responds, the files are there."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress

import httpx
import pytest
from cryptography import x509

from component_base.clock import SystemClock
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from kubelet.pod import Pod, pod_from_dict
from kubelet.volumes.projected_credentials import ProjectedCredentials
from kubelet.volumes.projected_files import VolumePendingError
from tests.integration.apiserver.test_secondary_authorization import MERGE, grant
from tests.integration.components import ApiServer
from tests.support.pod_signer import NAME, Signer
from tests.support.waiting import SECONDS
from tests.unit.kubelet.fake_api import RecordedEvents

GROUP = "certificates.k8s.io"
API = f"/apis/{GROUP}/v1"
BUNDLES, REQUESTS = f"{API}/clustertrustbundles", f"{API}/podcertificaterequests"
NODE = "certified"


async def received(config: KubeConfig, pod: Pod, sign: Callable[[], None]) -> dict[str, bytes]:
    """The files that the kubelet of the pod's node writes into its first volume."""
    assert pod.spec.volumes is not None
    client, news = RestClient(config), asyncio.Event()
    grants = ProjectedCredentials(client, SystemClock(), NODE, RecordedEvents(), lambda uid: news.set())
    with pytest.raises(VolumePendingError):
        await grants.files_for_volume(pod, pod.spec.volumes[0])
    await asyncio.to_thread(sign)
    async with asyncio.timeout(SECONDS):
        while True:
            await news.wait()
            news.clear()
            with suppress(VolumePendingError):
                volume_files = await grants.files_for_volume(pod, pod.spec.volumes[0])
                await client.close()
                return {path: content for files in volume_files.values() for path, content in files.items()}


def test_pod_gets_certificate_and_signer_ca(server: ApiServer, api: httpx.Client, namespace: str) -> None:
    requested = {"signerName": NAME, "keyType": "ED25519", "userAnnotations": {"example.com/a": "b"}}
    sources = [
        {"podCertificate": {**requested, "credentialBundlePath": "bundle.pem"}},
        {"clusterTrustBundle": {"signerName": NAME, "labelSelector": {}, "path": "ca.pem"}},
    ]
    container = {"name": "c", "image": "i", "volumeMounts": [{"name": "tls", "mountPath": "/tls"}]}
    volumes = [{"name": "tls", "projected": {"sources": sources}}]
    spec = {"nodeName": NODE, "containers": [container], "volumes": volumes}
    assert api.post("/api/v1/nodes", json={"metadata": {"name": NODE}}).status_code == 201
    pod = api.post(f"/api/v1/namespaces/{namespace}/pods", json={"metadata": {"name": "p"}, "spec": spec}).json()

    permissions = (
        "create get list patch",
        GROUP,
        "clustertrustbundles podcertificaterequests podcertificaterequests/status",
    )
    anybody, owner = (
        grant(api, "anybody", permissions),
        grant(api, "signer", permissions, ("sign attest", GROUP, "signers")),
    )
    signer = Signer(time.time())
    bundle = {
        "metadata": {"name": "example.com:pods:v1"},
        "spec": {"signerName": NAME, "trustBundle": signer.authority},
    }
    assert api.post(BUNDLES, json=bundle, headers=anybody).status_code == 403
    assert api.post(BUNDLES, json=bundle, headers=owner).status_code == 201

    def sign() -> None:
        (request,) = api.get(REQUESTS, params={"fieldSelector": f"spec.nodeName={NODE}"}, headers=owner).json()["items"]
        assert request["spec"]["unverifiedUserAnnotations"] == {"example.com/a": "b"}
        response = {"status": signer.status(request, time.time())}
        path = f"{API}/namespaces/{namespace}/podcertificaterequests/{request['metadata']['name']}/status"
        rejected = api.patch(path, json=response, headers=anybody | MERGE)
        assert (rejected.status_code, rejected.json()["details"]["causes"][0]["field"]) == (422, "spec.signerName")
        assert api.patch(path, json=response, headers=owner | MERGE).status_code == 200

    config = KubeConfig.load(server.kubeconfig(f"system:node:{NODE}", ("system:nodes",)))
    files = asyncio.run(received(config, pod_from_dict(pod), sign))
    leaf, ca = x509.load_pem_x509_certificates(files["bundle.pem"])
    assert leaf.subject.rfc4514_string() == f"CN={namespace}/default"
    assert x509.load_pem_x509_certificate(files["ca.pem"]) == ca
