"""Tells a node whether its cluster is a restored copy that must not act for its original yet."""

import asyncio
from contextlib import suppress

from contracts.incarnation import ID_KEY, SUSPENDED_KEY
from kubeclient.kubeconfig import KubeConfigError
from kubeclient.rest import RestClient
from skiff.errors import CommandError
from skiff.node.config import node_state
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.membership.cluster_identity import CONFIG_MAP
from skiff.operations import inventory

TIMEOUT_SECONDS = 20.0


def is_suspended(config: ClusterSettings, layout: Layout) -> bool:
    """Returns whether schedules and retention must wait for `skiff restore activate`. Blocks; works on any node.

    Raises CommandError if that is unknown. Without the API, only a control-plane node can know that its incarnation is
    the original or was resumed, so that it still saves a datastore that has lost its quorum.
    """
    try:
        data = inventory.call_api(config, layout, _read_settings)
    except (CommandError, KubeConfigError, OSError) as error:
        state = node_state.load(layout)
        if config.role != "worker" and state.cluster_id and state.incarnation in ("", state.resumed_incarnation):
            return False
        reason = str(error) or "the apiserver does not respond"
        raise CommandError(f"cannot tell whether this cluster is a suspended copy: {reason}") from error
    if ID_KEY in data:
        with suppress(OSError):  # the disk may be full
            node_state.update(layout, resumed_incarnation="" if SUSPENDED_KEY in data else data[ID_KEY])
    return SUSPENDED_KEY in data


async def _read_settings(client: RestClient) -> dict[str, str]:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        return (await client.get(CONFIG_MAP)).get("data") or {}
