"""Enables and disables add-ons for the whole cluster.

A command stores its request in the setting `addon_changes`, and `publish` moves that to the cluster's ConfigMap, which
all nodes follow. So a control-plane node that was off during a change does not undo it when it starts.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from apimachinery.selectable import PEER_ANNOTATION
from contracts import addons, pod_network
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.request_errors import failures
from kubeclient.rest import RestClient
from skiff.errors import CommandError
from skiff.node.addons import bootstrap_objects, dns_service
from skiff.node.addons.bootstrap_manifests import CLUSTER_SETTINGS
from skiff.node.addons.class_addons import CLASS_ADDONS
from skiff.node.config import settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import cidr_conflicts, interoperability, preflight
from skiff.node.supervisor import launch
from skiff.node.workflow import Reporter
from skiff.pki import config_maps


async def with_cluster_addons(client: RestClient, node: ClusterSettings) -> ClusterSettings:
    """Returns the settings with the add-ons that are disabled in the cluster once this node's request is published."""
    current = addons.disabled_addons(await config_maps.read(client, CLUSTER_SETTINGS), node.disabled_addons)
    return replace(node, disabled_addons=addons.apply_changes(current, node.addon_changes))


async def publish(client: RestClient, node: ClusterSettings, layout: Layout, report: Reporter) -> None:
    """Carries out the requested changes, and clears the request. Raises StatusError or a transport error."""
    for name, is_enabled in node.addon_changes.items():
        if name in CLASS_ADDONS and is_enabled:
            await CLASS_ADDONS[name].add(client)
        elif name in CLASS_ADDONS:
            for item in await CLASS_ADDONS[name].remove(client):
                report(f"{name}: class {item} is deleted")

    def record(data: dict[str, str]) -> dict[str, str]:
        disabled = addons.apply_changes(addons.disabled_addons(data, node.disabled_addons), node.addon_changes)
        return data | {addons.DISABLED_KEY: ",".join(disabled)}

    await config_maps.update(client, CLUSTER_SETTINGS, record)
    if node.addon_changes:
        settings.save(layout.settings, replace(settings.require(layout), addon_changes={}))


async def check(node: ClusterSettings, layout: Layout, report: Reporter) -> None:
    """Raises CommandError if a requested change would break the cluster. Changes nothing."""
    stored = settings.load(layout.settings)
    if stored is None:
        return
    changes = {name: on for name, on in node.addon_changes.items() if on == (name in stored.disabled_addons)}
    if changes.get(addons.CNI):
        _check_cni_is_uninstalled(node)
    if changes and launch.supervisor_pid(layout):
        await _check_running_cluster(node, layout, changes)
    for name, is_enabled in changes.items():
        effect = ", which restarts the pods on all nodes" if name == addons.CNI else ""
        report(f"add-on {name} is to be {'enabled' if is_enabled else 'disabled'}{effect}")


def _check_cni_is_uninstalled(node: ClusterSettings) -> None:
    overlaps = cidr_conflicts.overlaps(node.pod_cidr, cidr_conflicts.host_networks())
    leftovers = [str(path) for path in interoperability.cni_providers()]
    leftovers += {
        entry.interface: entry.description for cidr, entry in overlaps if entry.network.prefixlen >= cidr.prefixlen
    }.values()
    if leftovers:
        raise CommandError(
            f"cannot enable cni: another provider is still present ({'; '.join(leftovers)}). Uninstall it, then remove "
            "its configuration and interfaces (`ip link delete NAME`) on each node"
        )


async def _check_running_cluster(node: ClusterSettings, layout: Layout, changes: Mapping[str, bool]) -> None:
    if changes.get(addons.KUBE_PROXY) and node.pods and preflight.port_conflict("0.0.0.0", node.ports.proxy_health):
        raise CommandError(
            f"cannot enable kube-proxy: its replacement still uses port {node.ports.proxy_health}; uninstall that first"
        )
    try:
        async with RestClient(KubeConfig.load(layout.super_admin_kubeconfig), "skiff") as client:
            await check_objects(client, node, changes)
    except failures(KubeConfigError) as error:
        raise CommandError(f"cannot change add-ons while the API fails ({error}); run `skiff up` first") from error


async def check_objects(client: RestClient, node: ClusterSettings, changes: Mapping[str, bool]) -> None:
    """Raises CommandError if a replacement is still installed, or if a node depends on skiff's pod network."""
    if changes.get(addons.DNS) and (service := await dns_service.find_replacement(client, node)):
        raise CommandError(
            f"cannot enable dns: Service kube-system/{service['metadata']['name']} belongs to another DNS server; "
            "uninstall that first"
        )
    if changes.get(addons.METRICS_API) and (name := await bootstrap_objects.foreign_metrics_api(client)):
        raise CommandError(
            f"cannot enable metrics-api: APIService {name} belongs to another server; uninstall that first"
        )
    for item in (await client.get("/api/v1/nodes"))["items"] if changes.get(addons.CNI) is False else ():
        record = pod_network.parse_record((item["metadata"].get("annotations") or {}).get(PEER_ANNOTATION, ""))
        if record and record.behindNAT:
            raise CommandError(
                f"cannot disable cni: node {item['metadata']['name']} is behind NAT and needs skiff's tunnels; "
                "remove that node first"
            )
