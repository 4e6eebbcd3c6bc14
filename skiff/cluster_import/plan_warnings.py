"""Finds what is imported or left behind unchanged, but needs the user's attention."""

import re
from contextlib import suppress

import msgspec

from apimachinery import Obj
from cluster_dns.entry import ConfigError, parse_config
from skiff.cluster_import.objects import ImportPlan, SourceObject, lookup
from skiff.cluster_import.skip_rules import FLANNEL
from skiff.cluster_import.source_cluster import control_plane_flags
from skiff.node import restrictions
from skiff.node.config.settings import ClusterSettings

#: Labels that the new kubelet sets.
_KUBELET_LABELS = re.compile(r"(beta\.)?kubernetes\.io/(hostname|os|arch)")
#: Labels that describe the distribution, as `KEY=VALUE`. kubeadm's exclusion would leave one node without Ingresses.
_DISTRIBUTION_LABELS = re.compile(
    r"([^=]*\.)?k3s\.(cattle\.)?io/.*|(beta|node)\.kubernetes\.io/instance-type=(k3s|rke2)"
    r"|node\.kubernetes\.io/exclude-from-external-load-balancers=.*"
)
CONDITION_TAINTS = re.compile(
    r"node\.kubernetes\.io/(not-ready|unreachable|unschedulable|network-unavailable|out-of-service|\w+-pressure)"
    r"|node\.cloudprovider\.kubernetes\.io/.*"
)
_ROLE_TAINTS = re.compile(r"node-role\.kubernetes\.io/(control-plane|master|etcd)")
#: Annotations in which the source's components keep their state.
_STATE_ANNOTATIONS = re.compile(r"(.*\.)?(kubernetes\.io|k3s\.io|k3s\.cattle\.io|coreos\.com|skiff\.dev)/.*")
_BUILT_IN_FINALIZERS = re.compile(
    r"orphan|foregroundDeletion|((batch|resource)\.)?kubernetes\.io/.*|networking\.k8s\.io/.*|customresourcecleanup\..*"
)
#: Flags that are imported, or that only connect the source's components. Every other one is reported.
_HANDLED_FLAGS = re.compile(
    r"(service|cluster)-cidr|service-cluster-ip-range|cluster-(domain|init|name)|service-node-port-range"
    r"|disable-network-policy|node-(name|label|taint)|server|(agent-)?token(-file)?|(authentication-|authorization-)?kubeconfig"
    r"|(etcd-(ca|cert|key)|(client|root|trusted)-ca-|tls-(cert|private-key)-|cert-|key-|service-account-.*key-)file"
    r"|(requestheader|proxy-client|kubelet-client|cluster-signing|peer|listen|initial|advertise)-.*|etcd-servers|name"
    r"|allocate-node-cidrs|allow-privileged|client-cert-auth|enable-bootstrap-token-auth|leader-elect"
    r"|use-service-account-credentials|kubelet-preferred-address-types"
)
_FLAG_HINTS = {"default-local-storage-path": "use --volumes-dir", "tls-san": "use --apiserver-name"}
LOST_POD_SECURITY = (
    "The source's default Pod Security level is not imported, so these namespaces will admit privileged pods; before "
    "--source-stopped, label them or run `skiff up --profile=hardened`"
)
_WARNINGS_BY_KIND = {
    "HelmChart.helm.cattle.io": "HelmChart objects have no effect any more; manage their releases with helm",
    "VolumeAttachment": "These CSI volumes were still attached; drain the source's nodes before the final snapshot",
}


def custom_labels(node: SourceObject) -> dict[str, str]:
    """Returns the labels that a node keeps."""
    return {
        key: value
        for key, value in node.labels.items()
        if not (_KUBELET_LABELS.fullmatch(key) or _DISTRIBUTION_LABELS.fullmatch(f"{key}={value}"))
    }


def custom_taints(node: SourceObject) -> list[Obj]:
    """Returns the taints that a node keeps."""
    taints = node.spec.get("taints") or ()
    return [
        item for item in taints if not (CONDITION_TAINTS.fullmatch(item["key"]) or _ROLE_TAINTS.fullmatch(item["key"]))
    ]


def _dropped_settings(node: SourceObject) -> list[str]:
    """Names what a Node loses. Values are left out, since they may be credentials."""
    dropped = [f"label {key}" for key, value in node.labels.items() if _DISTRIBUTION_LABELS.fullmatch(f"{key}={value}")]
    dropped += [f"taint {item['key']}" for item in node.spec.get("taints") or () if _ROLE_TAINTS.fullmatch(item["key"])]
    dropped += [f"annotation {key}" for key in node.annotations if not _STATE_ANNOTATIONS.fullmatch(key)]
    dropped += ["the cordon"] if node.spec.get("unschedulable") else []
    with suppress(msgspec.DecodeError):
        variables = msgspec.json.decode(node.annotations.get("k3s.io/node-env", ""), type=dict[str, str])
        dropped += [f"variable {name}" for name in variables if name not in ("K3S_DATA_DIR", "K3S_TOKEN", "K3S_URL")]
    return dropped


def inspect_source(plan: ImportPlan, replaced_node: str) -> None:
    """Adds warnings about objects that are going to be skipped."""
    flags = [
        f"--{name} ({_FLAG_HINTS[name]})" if name in _FLAG_HINTS else f"--{name}"
        for name in control_plane_flags(plan, plan.of_kind("Node"))
        if not _HANDLED_FLAGS.fullmatch(name)
    ]
    if flags:  # in one entry, which the report does not shorten
        plan.warnings["These flags of the source are not imported; see `skiff up --help`"].append(", ".join(flags))
    if _may_have_default_pod_security(plan):
        for namespace in plan.of_kind("Namespace"):
            if restrictions.ENFORCE not in namespace.labels and not namespace.name.startswith("kube-"):
                plan.warnings[LOST_POD_SECURITY].append(str(namespace))
    for node in plan.of_kind("Node"):
        entries = [f"{key}={value}" for key, value in custom_labels(node).items()]
        entries += [f"{taint['key']}={taint.get('value', '')}:{taint['effect']}" for taint in custom_taints(node)]
        if dropped := _dropped_settings(node):
            plan.warnings["These settings of nodes are not imported"].append(f"{node}: {', '.join(dropped)}")
        if entries and node.name != replaced_node:
            plan.warnings["Set these labels and taints when the nodes join"].append(f"{node}: {' '.join(entries)}")


def _may_have_default_pod_security(plan: ImportPlan) -> bool:
    flags = control_plane_flags(plan, plan.of_kind("Node"))
    has_config = any("admission-control-config-file" in f"{name}={value}" for name, value in flags.items())
    return has_config or plan.lookup("ConfigMap kube-system/skiff-settings", "data", "profile") == "hardened"


def inspect_result(plan: ImportPlan, node: ClusterSettings) -> None:
    """Adds warnings about imported objects."""
    for addon in node.disabled_addons:
        plan.warnings["These add-ons of skiff are disabled, so other software must replace them"].append(addon)
    for obj in plan.objects.values():
        if warning := _warning(plan, obj):
            plan.warnings[warning].append(str(obj))
        if obj.metadata.get("deletionTimestamp"):
            plan.warnings["These were being deleted, and the deletion continues"].append(str(obj))
    finalizers = {name for obj in plan.objects.values() for name in obj.metadata.get("finalizers") or ()}
    for name in sorted(finalizers):
        if not _BUILT_IN_FINALIZERS.fullmatch(name):
            plan.warnings["These finalizers stay, and block deletions unless their controllers run"].append(name)


def _warning(plan: ImportPlan, obj: SourceObject) -> str:
    match obj.kind:
        case "ValidatingWebhookConfiguration" | "MutatingWebhookConfiguration":
            if any(webhook["failurePolicy"] == "Fail" for webhook in obj.body.get("webhooks") or ()):
                return "These webhooks deny matching requests until their servers run again"
        case "NetworkPolicy" if FLANNEL in plan.skipped:
            return "flannel ignored these NetworkPolicies, but skiff enforces them"
        case "APIService" if obj.spec.get("service"):
            return "These APIs are unavailable, and block namespace deletion, until their pods run again"
        case "CustomResourceDefinition" if lookup(obj.spec, "conversion", "strategy") == "Webhook":
            return "These custom resources may be unavailable until their conversion webhooks run again"
        case "ConfigMap" if str(obj) == "ConfigMap kube-system/coredns":
            return "The Corefile has no effect; move your changes to ConfigMap coredns-custom"
        case "Deployment" if str(obj) == "Deployment kube-system/traefik":
            return "Traefik keeps serving its Ingresses, but k3s no longer upgrades it"
        case "Pod" if handler := plan.lookup(f"RuntimeClass {obj.spec.get('runtimeClassName')}", "handler"):
            return f"These pods need the container runtime {handler} on their node"
        case "ConfigMap" if str(obj) == "ConfigMap kube-system/coredns-custom":
            try:
                parse_config(obj.body.get("data") or {})
            except ConfigError as error:
                return f"Cluster DNS ignores each key with an error, such as {error}"
    return _WARNINGS_BY_KIND.get(obj.kind, "")
