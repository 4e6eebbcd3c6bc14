"""Finds the current leaders of etcd, the scheduler and the controller manager."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

import httpx

from apimachinery.errors import StatusError
from component_base.rpc import RpcError
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.rest import RestClient
from skiff.cluster.config.settings import ClusterSettings, Layout
from skiff.cluster.membership import etcd_members

LEASES = {"controller_manager": "kube-controller-manager", "scheduler": "kube-scheduler"}
TIMEOUT_SECONDS = 3.0
UNKNOWN = "?"


@dataclass(frozen=True, slots=True)
class ComponentLeader:
    """A component's leader. `remark` describes problems with the other members."""

    component: str
    name: str
    remark: str = ""


async def find(settings: ClusterSettings, layout: Layout) -> list[ComponentLeader]:
    """Returns the current leaders of etcd, the scheduler and the controller manager.

    A leader whose lookup times out is reported as unknown. Works only on a control-plane node.
    """
    etcd = [] if settings.etcd_servers else [_etcd_leader(settings, layout)]
    return list(await asyncio.gather(*etcd, *(_lease_holder(layout, component) for component in LEASES)))


async def _lease_holder(layout: Layout, component: str) -> ComponentLeader:
    path = f"/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/{LEASES[component]}"
    try:
        async with (
            asyncio.timeout(TIMEOUT_SECONDS),
            RestClient(KubeConfig.load(layout.super_admin_kubeconfig), "skiff") as client,
        ):
            lease = await client.get(path)
        return ComponentLeader(component, lease["spec"].get("holderIdentity") or "nobody")
    except (KubeConfigError, StatusError, httpx.TransportError, TimeoutError) as error:
        return ComponentLeader(component, UNKNOWN, str(error) or "no apiserver responds")


async def _etcd_leader(settings: ClusterSettings, layout: Layout) -> ComponentLeader:
    try:
        async with etcd_members.client(layout, etcd_members.known_urls(settings, layout)) as etcd:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                members, status = await etcd.members(), await etcd.status()
    except (RpcError, TimeoutError) as error:
        return ComponentLeader("etcd", UNKNOWN, str(error) or "too few members respond")
    probe_results = await asyncio.gather(
        *(etcd_members.is_unreachable(layout, member.client_urls, TIMEOUT_SECONDS) for member in members)
    )
    names = {member.id: member.name or member.peer_urls[0] for member in members}
    unreachable = [names[member.id] for member, is_down in zip(members, probe_results, strict=True) if is_down]
    return ComponentLeader(
        "etcd", names.get(status.leader, UNKNOWN), describe_etcd_health(len(members), unreachable, status.errors)
    )


def describe_etcd_health(members: int, unreachable: Sequence[str], alarms: Sequence[str]) -> str:
    remarks = [f"members: {members}"]
    if unreachable:
        remarks.append(f"no response from {', '.join(unreachable)}")
    if any("NOSPACE" in alarm for alarm in alarms):
        remarks.append("full (NOSPACE): delete unneeded objects; writes resume within five minutes")
    return "; ".join(remarks)
