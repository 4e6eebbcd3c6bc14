"""Brings the API objects that derive from keys into line with this control-plane node's files.

This follows a rotation, and each `skiff up`, because a restored datastore may be older than the keys.
"""

import base64
import logging
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from component_base import jwt
from component_base.pki import spki_hash
from kubeclient.rest import MERGE_PATCH, RestClient
from skiff.node.addons import bootstrap_manifests, bootstrap_objects
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.pki import ca_rotation, config_maps, revocation
from skiff.pki.certificates import pem_blocks

log = logging.getLogger(__name__)

#: In the cluster's settings: by these hashes, a worker that has recorded no cluster ID recognizes its cluster.
RETIRED_CAS = "retiredCAs"
_PAGE = 100


async def sync_trust_after_start(client: RestClient, settings: ClusterSettings, layout: Layout) -> None:
    """Synchronizes the revocation list and the published CA bundles with this node's files."""
    await revocation.synchronize(client, layout)
    if ca_rotation.load_retired_key_ids(layout):
        await publish_cas(client, settings, layout)
        await reissue_token_secrets(client, layout)


async def publish_cas(client: RestClient, settings: ClusterSettings, layout: Layout) -> None:
    """Publishes the CA bundles, and removes retired CAs from what extension servers trust."""
    ca, kubelet_ca, proxy_ca = (
        (layout.pki / f"{name}.crt").read_text() for name in ("ca", "kubelet-ca", "front-proxy-ca")
    )
    cluster_info = f"/api/v1/namespaces/kube-public/configmaps/{bootstrap_manifests.CLUSTER_INFO}"
    await bootstrap_objects.patch_if_changed(
        client, cluster_info, bootstrap_manifests.cluster_info(ca, settings.server)
    )
    await config_maps.update(client, bootstrap_manifests.KUBELET_SERVING_CA, lambda data: data | {"ca.crt": kubelet_ca})
    retired = ca_rotation.load_retired_key_ids(layout) - set(map(spki_hash, pem_blocks((ca + proxy_ca).encode())))
    hashes = " ".join(sorted(key_hash for key_hash in retired if key_hash.startswith("sha256:")))
    await config_maps.update(client, bootstrap_manifests.CLUSTER_SETTINGS, lambda data: data | {RETIRED_CAS: hashes})

    def without_retired(data: dict[str, str]) -> dict[str, str]:
        for key in data.keys() & {"client-ca-file", "requestheader-client-ca-file"}:
            blocks = pem_blocks(data[key].encode())
            if retired.intersection(map(spki_hash, blocks)):
                retained = dict.fromkeys(block for block in blocks if spki_hash(block) not in retired)
                data[key] = b"".join(retained).decode()
        return data

    # As in upstream, apiservers only ever add to this ConfigMap.
    await config_maps.update(client, "extension-apiserver-authentication", without_retired)


async def reissue_token_secrets(client: RestClient, layout: Layout) -> None:
    """Removes tokens that a retired key has signed from their Secrets; the token controller then issues new ones."""
    retired = ca_rotation.load_retired_key_ids(layout)
    async for secret in secrets(client, {"fieldSelector": "type=kubernetes.io/service-account-token"}):
        if key_id(base64.b64decode((secret.get("data") or {}).get("token", ""))) not in retired:
            continue
        try:
            with tolerate(404):
                await client.patch(secret_path(secret), {"data": {"token": None}}, MERGE_PATCH)
        except StatusError as error:  # it is immutable, or a webhook denies the change
            log.warning("%s keeps a token that is no longer valid; recreate it: %s", secret_path(secret), error)


def key_id(token: bytes) -> str:
    """Returns the ID of the key that a JWT claims to be signed with; "" for other contents."""
    with suppress(ValueError):
        if (parsed := jwt.parse(token.decode())) is not None:
            return str(parsed.header.get("kid", ""))
    return ""


async def secrets(client: RestClient, query: Mapping[str, str]) -> AsyncIterator[Obj]:
    """Yields the matching Secrets of all namespaces, reading a page at a time."""
    page_query = {**query, "limit": str(_PAGE)}
    while True:
        page = await client.get("/api/v1/secrets", page_query)
        for secret in page.get("items") or ():
            yield secret
        if not page["metadata"].get("continue"):
            return
        page_query["continue"] = page["metadata"]["continue"]


def secret_path(secret: Obj) -> str:
    return f"/api/v1/namespaces/{secret['metadata']['namespace']}/secrets/{secret['metadata']['name']}"
