"""Detects the source cluster's distribution and settings from its objects.

Only what administrators and the control plane can write counts. Tenants write pod templates, which Pod Security does
not deny; a worker writes its Node, except for the role, and mirror pods in any namespace.
"""

import json
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec
import yaml

from apimachinery import Obj, protobuf
from apimachinery.protobuf import wire
from skiff.cluster_import.objects import ImportPlan, SourceObject, lookup
from skiff.errors import CommandError

CONTROL_PLANE_ROLES = "node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"
DEFAULT_NODE_PORTS = "30000-32767"
#: The protobuf field number of RangeAllocation.range.
_RANGE_FIELD = 2
K3S_ARGUMENTS = "k3s.io/node-args"
#: For each setting: the flag of k3s or the control plane, the field of kubeadm's `networking`, and k3s' default.
_NETWORK_SETTINGS = {
    "service_cidr": (("service-cidr", "service-cluster-ip-range"), "serviceSubnet", "10.43.0.0/16"),
    "pod_cidr": (("cluster-cidr",), "podSubnet", "10.42.0.0/16"),
    "cluster_domain": (("cluster-domain",), "dnsDomain", "cluster.local"),
}
#: skiff's add-ons that conflict with imported software, which is recognized by the image of its node agent.
_REPLACEMENTS = {
    "cni": re.compile(r"calico/node|hardened-calico|cilium/cilium[:@]|weave-kube|antrea|kube-ovn|kube-router"),
    "load-balancer": re.compile(r"metallb[/-]speaker|purelb"),
}


class SourceCluster(msgspec.Struct, frozen=True, kw_only=True):
    distribution: str
    kubelet_versions: list[str]
    #: The latest renewal of any Lease, which shows how old the data are.
    last_activity: str
    #: Addresses and ports of the apiservers, and their CA bundle.
    apiservers: list[tuple[str, int]]
    ca: str


class DetectedSetting(NamedTuple):
    value: Any
    #: Where it was found, for the report.
    origin: str


def describe(plan: ImportPlan) -> SourceCluster:
    """Returns what identifies the source. Call it before any object is skipped."""
    nodes = list(plan.of_kind("Node"))
    versions = {lookup(node.body, "status", "nodeInfo", "kubeletVersion") for node in nodes} - {None, ""}
    distribution = "kubeadm" if "ConfigMap kube-system/kubeadm-config" in plan.objects else "Kubernetes"
    has_k3s_node = any(K3S_ARGUMENTS in node.annotations for node in _control_plane_nodes(plan))
    if has_k3s_node or "Secret kube-system/k3s-serving" in plan.objects:
        distribution = "k3s"
    return SourceCluster(
        distribution=distribution,
        kubelet_versions=sorted(versions),
        last_activity=max((lease.spec.get("renewTime") or "" for lease in plan.of_kind("Lease")), default=""),
        apiservers=[
            (address["ip"], port["port"])
            for subset in plan.lookup("Endpoints default/kubernetes", "subsets") or ()
            for address in subset.get("addresses") or ()
            for port in subset.get("ports") or ()
        ],
        ca=plan.lookup("ConfigMap kube-system/kube-root-ca.crt", "data", "ca.crt") or "",
    )


def detect_settings(
    plan: ImportPlan, source: SourceCluster, values: Mapping[bytes, bytes]
) -> dict[str, DetectedSetting]:
    """Returns the fields of ClusterSettings that the source determines. Adds warnings to the plan."""
    nodes = _control_plane_nodes(plan)
    flags = control_plane_flags(plan, nodes)
    networking = None
    with suppress(yaml.YAMLError):
        text = plan.lookup("ConfigMap kube-system/kubeadm-config", "data", "ClusterConfiguration")
        networking = lookup(yaml.safe_load(text or ""), "networking")
    detected: dict[str, DetectedSetting] = {}

    def offer(setting: str, value: object, origin: str) -> None:
        """Sets a setting, unless an earlier, more reliable origin has."""
        if value:
            detected.setdefault(setting, DetectedSetting(value, origin))

    # Before 1.33, the allocator used bitmaps.
    cidrs = plan.lookup("ServiceCIDR kubernetes", "spec", "cidrs") or [
        _allocation_range(values, name) for name in ("serviceips", "secondaryserviceips")
    ]
    offer("service_cidr", ",".join(filter(None, cidrs)), "the cluster IP allocator")
    for setting, (names, kubeadm_field, k3s_default) in _NETWORK_SETTINGS.items():
        for name in names:
            offer(setting, flags.get(name), f"the control plane's --{name}")
        offer(setting, lookup(networking, kubeadm_field), "ConfigMap kube-system/kubeadm-config")
        if source.distribution == "k3s":
            offer(setting, k3s_default, "the default of k3s")
    for node in nodes:
        for cidr in node.spec.get("podCIDRs") or ():
            if "." in cidr:
                offer("node_cidr_mask", int(cidr.partition("/")[2]), str(node))
    if (ports := _allocation_range(values, "servicenodeports")) not in ("", DEFAULT_NODE_PORTS):
        offer("extra_config", {"apiserver.service-node-port-range": ports}, "the node port allocator")
    replaced = _replaced_addons(plan)
    if "false" not in flags.get("disable-network-policy", "false").split(","):
        replaced.setdefault("network-policy", "the control plane's --disable-network-policy")
    offer("disabled_addons", tuple(sorted(replaced)), ", ".join(dict.fromkeys(replaced.values())))
    return detected


def _replaced_addons(plan: ImportPlan) -> dict[str, str]:
    """Returns the add-ons that imported software replaces, each with the object that shows it.

    That takes an admitted host-network pod whose ServiceAccount an administrator has bound to a ClusterRole.
    """
    bindings = {
        (subject.get("namespace"), subject["name"]): str(binding)
        for binding in plan.of_kind("ClusterRoleBinding")
        for subject in binding.body.get("subjects") or ()
        if subject["kind"] == "ServiceAccount"
    }
    replaced: dict[str, str] = {}
    for pod in plan.of_kind("Pod"):
        binding = bindings.get((pod.namespace, pod.spec.get("serviceAccountName")))
        if binding and "kubernetes.io/config.mirror" not in pod.annotations:
            replaced |= dict.fromkeys(_provided_addons(pod.spec), f"{pod} with {binding}")
    for daemon_set in plan.of_kind("DaemonSet"):
        for name in _provided_addons(lookup(daemon_set.spec, "template", "spec") or {}):
            if name not in replaced:
                warning = f"No authorized pod shows that these replace the add-on {name}; if they do, use --disable"
                plan.warnings[warning].append(str(daemon_set))
    if "cni" in replaced:  # all of these plugins enforce NetworkPolicies
        replaced["network-policy"] = replaced["cni"]
    cilium = "ConfigMap kube-system/cilium-config"
    if plan.lookup(cilium, "data", "kube-proxy-replacement") in ("true", "strict"):
        replaced["kube-proxy"] = cilium
    return replaced


def _provided_addons(pod_spec: Obj) -> list[str]:
    images = " ".join(container.get("image", "") for container in pod_spec.get("containers") or ())
    return [name for name, pattern in _REPLACEMENTS.items() if pod_spec.get("hostNetwork") and pattern.search(images)]


def _control_plane_nodes(plan: ImportPlan) -> list[SourceObject]:
    return [node for node in plan.of_kind("Node") if node.labels.keys() & CONTROL_PLANE_ROLES]


def control_plane_flags(plan: ImportPlan, nodes: Iterable[SourceObject]) -> dict[str, str]:
    """Returns the flags of k3s on `nodes`, which include its config.yaml, and of kubeadm's static pods there.

    The values of a repeated flag are joined by commas.
    """
    nodes = list(nodes)
    node_names = {node.name for node in nodes}
    commands = [
        container.get("command") or []
        for pod in plan.of_kind("Pod")
        if pod.namespace == "kube-system" and pod.labels.get("tier") == "control-plane"
        if pod.spec.get("nodeName") in node_names
        for container in pod.spec["containers"]
    ]
    for node in nodes:
        with suppress(msgspec.DecodeError):
            commands.append(msgspec.json.decode(node.annotations.get(K3S_ARGUMENTS, ""), type=list[str]))
    values: dict[str, list[str]] = {}
    for command in commands:
        for argument, following in zip(command, [*command[1:], ""], strict=False):
            if argument.startswith("--"):
                name, equals, value = argument[2:].partition("=")
                values.setdefault(name, []).append(value if equals else following)
    return {name: ",".join(dict.fromkeys(given)) for name, given in values.items()}


def _allocation_range(values: Mapping[bytes, bytes], name: str) -> str:
    """Returns the `range` of a RangeAllocation, or "". The API has no schema for this kind."""
    value = values.get(f"/registry/ranges/{name}".encode(), b"")
    with suppress(ValueError):
        if value.startswith(b"{"):
            return json.loads(value).get("range", "")
        _, _, message = protobuf.unwrap_envelope(value)
        for number, _, start, end in wire.iter_wire_fields(message, 0, len(message)):
            if number == _RANGE_FIELD:
                return message[start:end].decode()
    return ""


def choose_node_name(plan: ImportPlan, hostname: str) -> str:
    """Returns the name of the source's Node that this host replaces. Raises CommandError if that is ambiguous."""
    nodes = list(plan.of_kind("Node"))
    if not nodes or f"Node {hostname}" in plan.objects:
        return hostname
    candidates = [node.name for node in nodes if len(nodes) == 1 or node.labels.keys() & CONTROL_PLANE_ROLES]
    if len(candidates) != 1:
        names = ", ".join(node.name for node in nodes)
        raise CommandError(f"pass --node-name to choose which of the source's nodes this host replaces: {names}")
    return candidates[0]
