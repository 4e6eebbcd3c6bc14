"""Moves a node's pods between skiff's pod network and another CNI provider."""

import asyncio
import logging
import shutil

from component_base.clock import SystemClock
from contracts.addons import CNI
from kubelet.entry import stop_all_pods
from skiff.node.config import node_state
from skiff.node.config.component_processes import runtime_endpoint, uses_cni_chaining
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import network, standard_files

log = logging.getLogger(__name__)

#: Caps the pods' grace periods, since the node has no kubelet meanwhile.
MAX_GRACE_SECONDS = 30


def prepare_kubelet_start(node: ClusterSettings, layout: Layout) -> None:
    """Stops all pods if the CNI provider has changed, so that the kubelet starts them in the new network.

    Also removes the files of CNI chaining if that has been turned off.
    The container runtime must be running, and the kubelet must not. Blocks. Raises OSError or CommandError.
    """
    if not uses_cni_chaining(node):
        standard_files.end_cni_chaining(layout)
    is_external = CNI in node.disabled_addons
    if is_external == node_state.load(layout).has_external_cni:
        return
    if any((layout.kubelet_root / "pods").glob("*")):
        log.info("the CNI provider has changed; restarting all pods")
        endpoint = runtime_endpoint(node, layout)
        kubeconfig = layout.kubeconfigs / "kubelet.conf"
        stopping = stop_all_pods(endpoint, kubeconfig, node.node_name, MAX_GRACE_SECONDS, SystemClock(), log.info)
        if not asyncio.run(stopping):
            log.warning("if pods do not move to the new network once it is ready, run `skiff down` and `skiff up`")
    if is_external:
        network.remove_bridge(layout)  # its route would take precedence over the new provider's
        shutil.rmtree(layout.kubelet_root / "cni", ignore_errors=True)
    node_state.update(layout, has_external_cni=is_external)
