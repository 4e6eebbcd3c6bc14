"""Creates the node state and the host record for a node that an earlier version has set up."""

from skiff.node.config import node_state, settings
from skiff.node.config.settings import Layout
from skiff.node.host import created_resources, mounts, network, storage_checks


def adopt(layout: Layout) -> None:
    """Creates the node state file and the list of owned host resources for a node that an earlier skiff version has set
    up.

    Does nothing if the node already has a state file or has never run.
    """
    if layout.node_state.exists() or not layout.settings.exists() or not node_state.has_run(layout):
        return
    storage_checks.record_mounts(layout)
    mounts.adopt(layout)
    network.record_network_resources(layout, existing_bridge=True)
    created_resources.replace(layout, created_resources.NODE, settings.require(layout).node_name)
    node_state.update(layout)
