"""Fetches what an additional control-plane node needs to join, and takes a node out of the control plane again."""

import httpx
import msgspec

from apimachinery.errors import StatusError
from component_base.rpc import RpcError
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.rest import RestClient
from skiff.cluster.config.settings import OUTSIDE_STORE, ClusterSettings, Layout, Ports, SettingsError
from skiff.cluster.membership import etcd_members, versions
from skiff.cluster.membership.token_discovery import Invitation
from skiff.cluster.pki import shared_keys
from skiff.cluster.pki.bootstrap_tokens import SECRETS
from skiff.cluster.pki.shared_keys import SharedKeys


async def fetch(client: RestClient, invited: Invitation, key: str) -> SharedKeys:
    """The shared keys that were stored with this token. Raises SettingsError."""
    token_id = invited.token.partition(".")[0]
    try:
        return shared_keys.unseal(await client.get(f"{SECRETS}/{shared_keys.PREFIX}{token_id}"), key, token_id)
    except StatusError as error:
        if error.code in (403, 404):
            raise SettingsError(
                "--token: it is for workers; `skiff token create --control-plane` on a master makes one for masters"
            ) from error
        raise SettingsError(f"{invited.server} refused: {error.message}") from error
    except httpx.TransportError as error:
        raise SettingsError(f"--server: {invited.server} stopped answering: {error}") from error


def master_settings(learned: ClusterSettings, keys: SharedKeys) -> ClusterSettings:
    """All masters share the apiserver's port: Service default/kubernetes has one for all."""
    return msgspec.structs.replace(
        learned,
        role="control-plane",
        server=learned.url(keys.apiserver_port),
        ports=Ports(apiserver=keys.apiserver_port),
        etcd_servers=keys.etcd_servers,
        etcd_certificates=OUTSIDE_STORE[0] in keys.files,
    )


async def leave(wanted: ClusterSettings, layout: Layout) -> str:
    """Before this host's services stop for good: take its member out of the store, if other masters go on.

    Returns a sentence about it; "" on a worker, and where the store ends with this master. Raises SettingsError where
    the others could not go on.
    """
    if wanted.role != "control-plane":
        return ""
    if wanted.etcd_servers:
        return "the store outside goes on without this master"
    try:
        if not await etcd_members.leave(wanted, layout):
            return ""
    except OSError as error:
        return f"the etcd client certificate is unusable ({error}), so no other node was told that this one leaves"
    except RpcError as error:
        if etcd_members.UNHEALTHY in error.message:
            raise SettingsError(
                "without this host the others would have no majority, because one of them does not answer (`skiff "
                "status`); start that one first. To remove the whole cluster, run `skiff down`, then this again"
            ) from error
        return f"the store does not answer ({error.message}), so nobody was told that this host leaves"
    return "the other masters go on without this one"


async def forget_node(wanted: ClusterSettings, layout: Layout) -> None:
    """Delete this host's Node object and version, by another master: our own apiserver has ended."""
    try:
        async with RestClient(KubeConfig.load(layout.super_admin_kubeconfig), "skiff") as client:
            await versions.forget(client, wanted.node_name)
            await client.delete(f"/api/v1/nodes/{wanted.node_name}")
    except (StatusError, httpx.TransportError, OSError, KubeConfigError):
        return  # `kubectl delete node` can do it later; until then the node is only listed as NotReady.
