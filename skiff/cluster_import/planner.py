"""Turns the source's objects into those of the new cluster, and records each change in the plan. No I/O."""

import re
import uuid
from ipaddress import ip_address
from pathlib import Path

from skiff.cluster_import import placement, plan_warnings, skip_rules, volumes
from skiff.cluster_import.objects import ImportPlan, SourceObject, lookup
from skiff.cluster_import.source_cluster import CONTROL_PLANE_ROLES
from skiff.cluster_import.volumes import HOSTNAME
from skiff.errors import CommandError
from skiff.node.config.settings import ClusterSettings, parse_cidrs

ROOT_CA = "kube-root-ca.crt"
#: Their controllers are compiled into k3s. Rancher's other `wrangler.cattle.io` finalizers belong to pods.
_K3S_FINALIZERS = re.compile(
    r"wrangler\.cattle\.io/(on-helm-chart-remove|helm-controller.*)|svccontroller\.k3s\.cattle\.io/.*"
)
_LOAD_BALANCER_FINALIZER = "service.kubernetes.io/load-balancer-cleanup"


def adapt(plan: ImportPlan, node: ClusterSettings, volumes_directory: Path) -> None:
    """Skips and changes objects for a cluster whose first node has these settings. Raises CommandError."""
    nodes = list(plan.of_kind("Node"))
    replaced = nodes[0].name if len(nodes) == 1 else node.node_name
    # Volumes select a node by this label, which can differ from its name.
    hostname = plan.lookup(f"Node {replaced}", "metadata", "labels", HOSTNAME) or replaced
    others = {name for obj in nodes if obj.name != replaced for name in (obj.name, obj.labels.get(HOSTNAME))}
    renamed = dict.fromkeys({replaced, hostname} - others - {node.node_name}, node.node_name)
    _check_service_cidr(plan, node)
    plan_warnings.inspect_source(plan, replaced)
    placement_check = placement.PlacementCheck(plan)
    skip_rules.apply(plan, replaced)
    volumes.adapt(plan, renamed, volumes_directory)
    for obj in list(plan.objects.values()):
        _remove_finalizers(plan, obj)
        match obj.kind:
            case "Node":
                _reset_node(plan, obj, node)
            case "Pod" if not skip_rules.is_finished(obj):
                _reset_pod(plan, obj, node.node_name, renamed)
            case "Service":
                _adapt_service(plan, obj, node)
            case "Secret" if obj.body.get("type") == "kubernetes.io/service-account-token":
                _remove_token(plan, obj)
            case "ConfigMap" if obj.name == ROOT_CA:
                plan.changed["The CA certificate is replaced with the new cluster's"].append(str(obj))
            case "ResourceClaim" if obj.body.get("status"):
                obj.body["status"] = {}
                plan.changed["Devices are allocated again"].append(str(obj))
    _replace_cluster_id(plan)
    placement_check.warn(replaced)
    volumes.warn_of_unused_data(plan, volumes_directory)
    plan_warnings.inspect_result(plan, node)


def set_root_ca(plan: ImportPlan, ca_pem: str) -> None:
    """Replaces the CA that pods mount. The controller that does so could be slower than the first pod."""
    for config_map in plan.of_kind("ConfigMap"):
        if config_map.name == ROOT_CA:
            config_map.body["data"] = {"ca.crt": ca_pem}


def _replace_cluster_id(plan: ImportPlan) -> None:
    """Gives kube-system a new UID. With the same one, the backups of a trial import would expire the real cluster's."""
    namespace = plan.objects["Namespace kube-system"]
    old_uid = namespace.metadata.get("uid")
    new_uid = namespace.metadata["uid"] = str(uuid.uuid4())
    changed = plan.changed["kube-system gets a new UID, the cluster's ID; renew licences that are bound to it"]
    changed.append(str(namespace))
    for obj in plan.objects.values():
        for owner in obj.owners:
            if owner["uid"] == old_uid:  # or the garbage collector would delete the object
                owner["uid"] = new_uid
                changed.append(str(obj))


def _check_service_cidr(plan: ImportPlan, node: ClusterSettings) -> None:
    extra = [cidr for obj in plan.of_kind("ServiceCIDR") if obj.name != "kubernetes" for cidr in obj.spec["cidrs"]]
    networks = parse_cidrs(",".join([node.service_cidr, *extra]))
    for service in plan.of_kind("Service"):
        for address in service.spec.get("clusterIPs") or ():
            if address != "None" and not any(ip_address(address) in network for network in networks):
                raise CommandError(
                    f"{service} has the cluster IP {address}, outside {node.service_cidr}; "
                    "pass a --service-cidr that contains all cluster IPs"
                )


def _remove_finalizers(plan: ImportPlan, obj: SourceObject) -> None:
    for finalizer in list(obj.metadata.get("finalizers") or ()):
        is_cloud_provider = finalizer == _LOAD_BALANCER_FINALIZER and not obj.spec.get("loadBalancerClass")
        if is_cloud_provider or _K3S_FINALIZERS.fullmatch(finalizer):
            obj.metadata["finalizers"].remove(finalizer)
            plan.changed[f"Finalizer {finalizer} is removed, since its controller is gone"].append(str(obj))
            if not obj.metadata["finalizers"]:
                del obj.metadata["finalizers"]
                if obj.metadata.get("deletionTimestamp"):
                    plan.skip(obj, "Deleted objects that only waited for a controller that is gone")


def _reset_node(plan: ImportPlan, obj: SourceObject, node: ClusterSettings) -> None:
    """Keeps the Node's identity, and the labels and taints that users have set."""
    plan.changed["This host takes over the Node with its custom labels and taints, and runs pods"].append(str(obj))
    del plan.objects[str(obj)]
    labels = {CONTROL_PLANE_ROLES[0]: ""} | plan_warnings.custom_labels(obj)
    labels |= {HOSTNAME: node.node_name, "kubernetes.io/os": "linux"}
    taints = plan_warnings.custom_taints(obj)
    metadata = {name: obj.metadata[name] for name in ("uid", "creationTimestamp") if name in obj.metadata}
    obj.key = obj.key.removesuffix(obj.name) + node.node_name
    obj.body["metadata"] = metadata | {"name": node.node_name, "labels": labels}
    obj.body["spec"] = {"taints": taints} if taints else {}
    obj.body["status"] = {}
    plan.objects[str(obj)] = obj


def _reset_pod(plan: ImportPlan, pod: SourceObject, node_name: str, renamed: dict[str, str]) -> None:
    """Makes a pod Pending and unscheduled.

    Controllers could create most pods again, but not while an admission webhook waits for its own pod.
    """
    old_node = pod.spec.pop("nodeName", "")
    if old_node != node_name and any(owner["kind"] == "DaemonSet" for owner in pod.owners):
        plan.skip(pod, skip_rules.REGENERATED)
        return
    # The scheduler's binding leaves no entry in managedFields.
    managed = pod.metadata.get("managedFields") or ()
    was_pinned = any(lookup(entry, "fieldsV1", "f:spec", "f:nodeName") is not None for entry in managed)
    if old_node and (was_pinned or any("hostPath" in volume for volume in pod.spec.get("volumes") or ())):
        pod.spec.setdefault("nodeSelector", {})[HOSTNAME] = renamed.get(old_node, old_node)
        plan.changed["Pods with a hostPath or a fixed nodeName get a nodeSelector for their node"].append(str(pod))
    pod.spec.pop("ephemeralContainers", None)
    status = pod.body.get("status") or {}
    kept = {name: status[name] for name in ("qosClass", "resourceClaimStatuses") if name in status}
    pod.body["status"] = {"phase": "Pending", **kept}
    plan.changed["Pods are scheduled and started again, with new IPs and empty emptyDir volumes"].append(str(pod))


def _adapt_service(plan: ImportPlan, service: SourceObject, node: ClusterSettings) -> None:
    spec = service.spec
    is_ours = "load-balancer" not in node.disabled_addons and not spec.get("loadBalancerClass")
    if is_ours and lookup(service.body, "status", "loadBalancer", "ingress"):
        service.body["status"] = {"loadBalancer": {}}
        plan.changed["skiff's load balancer assigns the external IP"].append(str(service))
    for index, address in enumerate(spec.get("clusterIPs") or ()):
        if address in (node.dns_ip, node.kubernetes_ip):
            used = {ip for other in plan.of_kind("Service") for ip in other.spec.get("clusterIPs") or ()}
            used |= {node.dns_ip, node.kubernetes_ip}
            free = next((ip for ip in map(str, parse_cidrs(node.service_cidr)[0].hosts()) if ip not in used), None)
            if free is None:
                raise CommandError(f"{node.service_cidr} has no free address for DNS; pass a larger --service-cidr")
            spec["clusterIPs"][index] = free
            spec["clusterIP"] = spec["clusterIPs"][0]
            plan.changed[f"The cluster IP becomes {free}, since skiff reserves {address}"].append(str(service))
            if allocation := plan.objects.get(f"IPAddress {address}"):
                plan.skip(allocation, skip_rules.REGENERATED)


def _remove_token(plan: ImportPlan, secret: SourceObject) -> None:
    for name in ("token", "ca.crt"):
        secret.body.get("data", {}).pop(name, None)
    plan.changed["ServiceAccount tokens are issued again; update copies outside the cluster"].append(str(secret))
