"""Sends a kubelet a request about a volume or snapshot; see `contracts/local_path_volumes.py`."""

from contracts.local_path_volumes import PREFIX
from kubeclient.reconcile_plan import Patch
from kubeclient.rest import MERGE_PATCH

NODES = "/api/v1/nodes"


def request_node_volume_operation(node: str, volume: str, operation: str | None) -> Patch:
    """Returns a patch of the Node annotation that requests a volume operation; None clears it.

    It uses the status subresource, through which the node's spec cannot be changed.
    """
    return Patch(f"{NODES}/{node}/status", {"metadata": {"annotations": {PREFIX + volume: operation}}}, MERGE_PATCH)
