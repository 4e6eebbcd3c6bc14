"""Fetches what an additional control-plane node needs to join, and takes a node out of the control plane again."""

import msgspec

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from component_base.lazy_httpx import httpx
from component_base.rpc import RpcError
from contracts.bootstrap_tokens import PREFIX
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.rest import RestClient
from skiff.errors import CommandError
from skiff.node.config.ports import ComponentPorts
from skiff.node.config.settings import EXTERNAL_ETCD_FILES, ClusterSettings, Layout
from skiff.node.membership import etcd_members, node_versions
from skiff.node.membership.token_discovery import JoinTarget
from skiff.pki import shared_keys
from skiff.pki.bootstrap_tokens import SECRETS
from skiff.pki.shared_keys import SharedKeys


async def upload_shared_keys(
    client: RestClient, node: ClusterSettings, layout: Layout, token_secret: Obj, key: str
) -> None:
    """Stores the cluster's shared keys, encrypted with `key`, for the holder of a bootstrap token.

    Raises CommandError, StatusError or a transport error.
    """
    keys = SharedKeys(
        files=shared_keys.read_files(layout),
        apiserver_port=node.ports.apiserver,
        etcd_servers=node.etcd_servers,
        members=() if node.etcd_servers else etcd_members.known_urls(node, layout),
    )
    identifier = token_secret["metadata"]["name"].removeprefix(PREFIX)
    sealed = shared_keys.seal(keys, key, identifier)
    for collection, body in shared_keys.objects(sealed, identifier, token_secret["metadata"]["uid"]):
        with tolerate("AlreadyExists"):
            await client.create(collection, body)


async def fetch_shared_keys(client: RestClient, target: JoinTarget, key: str) -> SharedKeys:
    """Fetches the cluster's shared keys from the Secret that belongs to a join token, and decrypts them with `key`, for
    a joining control-plane node.

    Raises CommandError.
    """
    token_id = target.token.partition(".")[0]
    try:
        return shared_keys.unseal(await client.get(f"{SECRETS}/{shared_keys.PREFIX}{token_id}"), key, token_id)
    except StatusError as error:
        if error.code in (403, 404):
            raise CommandError(
                "--token: this token is for workers; create one with `skiff token create --control-plane`"
            ) from error
        raise CommandError(f"{target.server} rejected the request: {error.message}") from error
    except httpx.TransportError as error:
        raise CommandError(f"--server: {target.server} stopped responding: {error}") from error


def control_plane_settings(discovered: ClusterSettings, keys: SharedKeys) -> ClusterSettings:
    """Returns the settings of a joining control-plane node.

    All apiservers use the same port, since Service default/kubernetes has only one.
    """
    return msgspec.structs.replace(
        discovered,
        role="control-plane",
        server=discovered.url(keys.apiserver_port),
        ports=ComponentPorts(apiserver=keys.apiserver_port),
        etcd_servers=keys.etcd_servers,
        etcd_certificates=EXTERNAL_ETCD_FILES[0] in keys.files,
    )


async def leave(node: ClusterSettings, layout: Layout) -> str:
    """Removes this node's etcd member before the node is deleted, if other control-plane nodes remain.

    Returns a message for the user; "" on a worker or on the last member. Raises CommandError if the others would lose
    quorum.
    """
    if node.role != "control-plane":
        return ""
    if node.etcd_servers:
        return "the external etcd continues without this control-plane node"
    if not node.etcd_on_lan:  # then it is the only member, so its datastore need not be running
        return ""
    try:
        if not await etcd_members.leave(node, layout):
            return ""
    except OSError as error:
        return f"the etcd client certificate is unusable ({error}), so this node's etcd member was not removed"
    except RpcError as error:
        if etcd_members.UNHEALTHY in error.message:
            raise CommandError(
                "removing this node would lose etcd quorum, because another member is unreachable (see "
                "`skiff status`); start it first. To delete the whole cluster, run `skiff down`, then retry"
            ) from error
        return f"the datastore does not respond ({error.message}), so this node's etcd member was not removed"
    return "the other control-plane nodes continue without this one"


async def delete_node_object(node: ClusterSettings, layout: Layout) -> None:
    """Deletes this node's Node object and version record through another apiserver, since the local one has stopped."""
    try:
        async with RestClient(KubeConfig.load(layout.super_admin_kubeconfig), "skiff") as client:
            await node_versions.remove(client, node.node_name)
            await client.delete(f"/api/v1/nodes/{node.node_name}")
    except (StatusError, httpx.TransportError, OSError, KubeConfigError):
        return  # `kubectl delete node` can do it later; until then the node is only listed as NotReady.
