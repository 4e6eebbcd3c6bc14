"""Finds what is imported or left behind unchanged, but needs the user's attention."""

import re

from apimachinery import Obj
from skiff.migration.objects import ImportPlan, SourceObject, lookup
from skiff.migration.skip_rules import FLANNEL
from skiff.migration.source_cluster import control_plane_flags
from skiff.migration.volumes import HOSTNAME
from skiff.node import restrictions
from skiff.node.config.settings import ClusterSettings

#: Labels and taints that Kubernetes or the distribution sets.
_SYSTEM_KEYS = re.compile(
    r"((beta|node|node\.cloudprovider)\.)?kubernetes\.io/.*|node-role\.kubernetes\.io/(control-plane|master|etcd)"
    r"|(.*\.)?k3s\.(cattle\.)?io/.*"
)
_BUILT_IN_FINALIZERS = re.compile(
    r"orphan|foregroundDeletion|((batch|resource)\.)?kubernetes\.io/.*|networking\.k8s\.io/.*|customresourcecleanup\..*"
)
_NOTABLE_FLAGS = re.compile(
    r"oidc-issuer-url|audit-policy-file|(authentication|authorization)-config|admission-control-config-file"
    r"|feature-gates|runtime-config|kube.*-arg|tls-san|flannel-backend|private-registry"
)
LOST_POD_SECURITY = (
    "The source's default Pod Security level is not imported, so these namespaces will admit privileged pods; before "
    "--source-stopped, label them or run `skiff up --profile=hardened`"
)
_WARNINGS_BY_KIND = {
    "HelmChart.helm.cattle.io": "HelmChart objects have no effect any more; manage their releases with helm",
    "VolumeAttachment": "These CSI volumes were still attached; drain the source's nodes before the final snapshot",
}


def custom_labels(node: SourceObject) -> dict[str, str]:
    return {key: value for key, value in node.labels.items() if not _SYSTEM_KEYS.fullmatch(key)}


def custom_taints(node: SourceObject) -> list[Obj]:
    return [taint for taint in node.spec.get("taints") or () if not _SYSTEM_KEYS.fullmatch(taint["key"])]


def inspect_source(plan: ImportPlan, replaced_node: str) -> None:
    """Adds warnings about objects that are going to be skipped."""
    for name in filter(_NOTABLE_FLAGS.fullmatch, control_plane_flags(plan, plan.of_kind("Node"))):
        plan.warnings["These flags of the source are not imported; see `skiff up --help`"].append(f"--{name}")
    if _may_have_default_pod_security(plan):
        for namespace in plan.of_kind("Namespace"):
            if restrictions.ENFORCE not in namespace.labels and not namespace.name.startswith("kube-"):
                plan.warnings[LOST_POD_SECURITY].append(str(namespace))
    for node in plan.of_kind("Node"):
        entries = [f"{key}={value}" for key, value in custom_labels(node).items()]
        entries += [f"{taint['key']}={taint.get('value', '')}:{taint['effect']}" for taint in custom_taints(node)]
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
        if warning := _warning(plan, obj, node.node_name):
            plan.warnings[warning].append(str(obj))
        if obj.metadata.get("deletionTimestamp"):
            plan.warnings["These were being deleted, and the deletion continues"].append(str(obj))
    finalizers = {name for obj in plan.objects.values() for name in obj.metadata.get("finalizers") or ()}
    for name in sorted(finalizers):
        if not _BUILT_IN_FINALIZERS.fullmatch(name):
            plan.warnings["These finalizers stay, and block deletions unless their controllers run"].append(name)


def _warning(plan: ImportPlan, obj: SourceObject, node_name: str) -> str:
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
        case "Deployment" | "StatefulSet" | "DaemonSet":
            template = lookup(obj.spec, "template", "spec")
            pinned = lookup(template, "nodeName") or lookup(template, "nodeSelector", HOSTNAME)
            if pinned and pinned != node_name:
                return f"These workloads wait for a node named {pinned}"
            if any(key.startswith("node-role.") and value for key, value in template.get("nodeSelector", {}).items()):
                return 'Check these nodeSelectors: the label node-role.kubernetes.io/control-plane is "" in skiff'
    return _WARNINGS_BY_KIND.get(obj.kind, "")
