"""Adds entries to the cluster's revocation list, and keeps a copy of it on each control-plane node.

The copy lets a node issue valid certificates while no apiserver runs. It is merged back into the cluster, so restoring
an older datastore does not bring revoked credentials back.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import httpx
import msgspec

from apimachinery.errors import StatusError
from component_base.clock import Clock
from component_base.durability import write_private
from kubeclient.contracts.revocations import CERTIFICATE_PREFIX, NAME, Revocation, RevocationList
from kubeclient.failover import read_server_urls
from kubeclient.kubeconfig import APISERVERS_FILE, KubeConfig
from kubeclient.rest import RestClient
from serving.client_certificates import CREDENTIAL_ID
from skiff.cluster.addons.bootstrap_manifests import NODE_AGENT_PREFIX, NODE_DNS_PREFIX
from skiff.cluster.config.settings import Layout, SettingsError
from skiff.cluster.pki import config_maps, file_transaction

#: Below `pki`.
FILE = "revocations.json"
#: How long an apiserver may take to respond, and to apply a new entry.
RESPONSE_SECONDS, APPLY_SECONDS = 5.0, 15.0


def read_local(layout: Layout) -> RevocationList:
    """Returns this node's on-disk copy of the cluster's credential revocation list.

    Raises SettingsError if it is corrupt.
    """
    return _read(layout.pki / FILE)


def merge_into(directory: Path, layout: Layout) -> None:
    """Adds this node's revoked credentials to the revocation list in `directory`, which is about to replace the node's
    PKI directory.

    Raises SettingsError or OSError.
    """
    if local_entries := read_local(layout).entries:
        merged = RevocationList((*_read(directory / FILE).entries, *local_entries))
        write_private(directory / FILE, msgspec.json.encode(merged.entries))


def _read(path: Path) -> RevocationList:
    try:
        return RevocationList(msgspec.json.decode(path.read_bytes(), type=list[Revocation]))
    except FileNotFoundError:
        return RevocationList()
    except msgspec.MsgspecError as error:
        raise SettingsError(f"{path} is corrupt; delete it, and `skiff up` fetches it from the cluster") from error


async def synchronize(client: RestClient, layout: Layout, added: Sequence[Revocation] = ()) -> RevocationList:
    """Merges the credential revocation list in the API, this node's on-disk copy and the `added` entries.

    Stores the merged list in both places and returns it.
    """
    local_entries = (*read_local(layout).entries, *added)
    data = await config_maps.update(
        client, NAME, lambda data: RevocationList((*RevocationList.parse(data).entries, *local_entries)).data()
    )
    with file_transaction.locked(layout):
        merged = RevocationList((*RevocationList.parse(data).entries, *read_local(layout).entries))
        if merged.entries:
            write_private(layout.pki / FILE, msgspec.json.encode(merged.entries))
    return merged


async def revoke_users(client: RestClient, layout: Layout, names: Sequence[str], clock: Clock) -> None:
    """Revokes every certificate issued so far to these users."""
    revoked = await synchronize(client, layout)
    # The time keeps generations rising after a restore to a new host, which forgets the latest ones.
    entries = [Revocation("user", name, max(revoked.generation(name) + 1, int(clock.now()))) for name in names]
    await synchronize(client, layout, entries)
    await _verify(client.config, layout, names[0], revoked.groups_for(names[0]), "", clock)


async def revoke_certificate(client: RestClient, layout: Layout, user: str, fingerprint: str, clock: Clock) -> None:
    """Revokes one certificate of a user."""
    revoked = await synchronize(client, layout, [Revocation("certificate", fingerprint)])
    await _verify(client.config, layout, user, revoked.groups_for(user), fingerprint, clock)


async def revoke_node(client: RestClient, layout: Layout, name: str, clock: Clock) -> None:
    """Revokes the client certificates of a node and the tokens of its pods. Call it before the Node is deleted."""
    if (node := await client.find(f"/api/v1/nodes/{name}")) is not None:
        await synchronize(client, layout, [Revocation("node-uid", node["metadata"]["uid"])])
    await revoke_users(client, layout, (f"system:node:{name}", NODE_AGENT_PREFIX + name, NODE_DNS_PREFIX + name), clock)


async def _verify(
    config: KubeConfig, layout: Layout, user: str, groups: Sequence[str], fingerprint: str, clock: Clock
) -> None:
    """Waits until each reachable apiserver denies the certificate. Raises SettingsError if one does not."""
    spec = {
        "user": user,
        "groups": list(groups),
        "extra": {CREDENTIAL_ID: [CERTIFICATE_PREFIX + fingerprint]},
        "nonResourceAttributes": {"verb": "get", "path": "/version"},
    }

    async def still_accepts(server: str) -> bool:
        deadline = clock.monotonic() + APPLY_SECONDS
        async with RestClient(replace(config, server=server, others=None), "skiff", clock) as client:
            while clock.monotonic() < deadline:
                try:
                    async with asyncio.timeout(RESPONSE_SECONDS):
                        review = await client.create(
                            "/apis/authorization.k8s.io/v1/subjectaccessreviews", {"spec": spec}
                        )
                except (StatusError, httpx.TransportError, OSError):
                    return False  # an apiserver that is down reads the list before it serves again
                if review["status"].get("denied"):
                    return False
                await clock.sleep(0.1)
        return True

    servers = sorted({config.server, *read_server_urls(layout.kubeconfigs / APISERVERS_FILE)})
    for server, accepts in zip(servers, await asyncio.gather(*map(still_accepts, servers)), strict=True):
        if accepts:
            raise SettingsError(
                f"the revocation is recorded, but the apiserver at {server} does not apply it; run `skiff upgrade` "
                "there if it has an earlier version, then run this command again"
            )
