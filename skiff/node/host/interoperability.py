"""Points out files of other programs that this node ignores, and standard paths that it cannot use."""

import os
from collections.abc import Iterator
from pathlib import Path

from contracts.addons import CNI
from contracts.cni_chaining import MULTUS_FILE, PUBLISHED_FILE
from skiff.node.config import containerd_drop_ins, standard_paths
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.config.standard_paths import is_link_to
from skiff.node.host.preflight import Finding


def inspect(node: ClusterSettings, layout: Layout) -> Iterator[Finding]:
    """Yields warnings about a running node, for `skiff up` and `skiff doctor`."""
    if not node.pods:
        return
    yield from _inspect_cni(node, layout)
    links = {link: layout.logs / link.name for link in layout.log_links}
    if node.uses_standard_paths(layout):
        links[standard_paths.KUBELET] = layout.kubelet_root
        if standard_paths.has_other_node() and "kubelet.pod-manifest-path" not in node.extra_config:
            detail = f"{standard_paths.STATIC_PODS} is ignored, since this host has files of another Kubernetes node"
            yield _warning("static pods", detail, "if that node is no longer needed, remove it and run `skiff up`")
    if node.standard_containerd_socket:
        links[standard_paths.CONTAINERD_SOCKET] = layout.containerd_socket
    for link, target in links.items():
        if os.path.lexists(link) and not is_link_to(link, target):
            detail = f"{link} is not skiff's, so drivers and agents must use {target}"
            yield _warning("standard paths", detail, "if it is a leftover, move it away and run `skiff up`")
    if node.container_runtime != "containerd" and (path := containerd_drop_ins.find_cri_settings(layout)):
        detail = f"{path} configures containerd's CRI plugin, which this node does not use"
        yield _warning("containerd", detail, "it needs a node created with --container-runtime=containerd")


def _warning(subject: str, detail: str, hint: str) -> Finding:
    return Finding(subject, False, detail, hint, fatal=False, reason="HostConflict")


def _cni_configurations() -> list[Path]:
    paths = [path for path in standard_paths.CNI_CONF.glob("*") if path.name != PUBLISHED_FILE]
    return sorted(path for path in paths if path.suffix in (".conflist", ".conf", ".json"))


def cni_providers() -> list[Path]:
    """Returns the CNI configurations in the standard directory, except for the default networks of other engines."""
    engines = ("podman", "nerdctl", "crio", "loopback")
    return [path for path in _cni_configurations() if not any(engine in path.name for engine in engines)]


def _inspect_cni(node: ClusterSettings, layout: Layout) -> Iterator[Finding]:
    if "cri_shim.cni-conf-dir" in node.extra_config:
        return
    providers, configurations = cni_providers(), _cni_configurations()
    if CNI not in node.disabled_addons:
        yield from _inspect_ignored_file(node, layout, providers)
    elif not configurations:
        hint = f"install a CNI provider for the pod CIDR {node.pod_cidr}, or run `skiff addons enable cni`"
        yield _warning("CNI", f"{standard_paths.CNI_CONF} has no configuration, so this node is NotReady", hint)
    elif configurations[0] not in providers:
        hint = "install a CNI provider whose file sorts first, then restart the pods"
        yield _warning("CNI", f"pods use {configurations[0]}, which belongs to another container engine", hint)


def _inspect_ignored_file(node: ClusterSettings, layout: Layout, providers: list[Path]) -> Iterator[Finding]:
    """Names the first of the `providers` that the bundled pod network does not use."""
    if (layout.cni_configuration / MULTUS_FILE).exists():
        providers = [path for path in providers if "multus" not in path.name]
    if not providers:
        return
    if "multus" not in providers[0].name:
        remedy = "run `skiff addons disable cni`"
    elif node.cni_chaining:
        remedy = f"restart Multus, which must delegate to {PUBLISHED_FILE}"
    else:
        remedy = "run `skiff up --cni-chaining`"
    hint = f"to use it, {remedy}; otherwise uninstall it and remove the file"
    yield _warning("CNI", f"{providers[0]} is ignored, since skiff's own pod network is enabled", hint)
