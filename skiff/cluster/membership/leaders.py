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
SECONDS = 3.0
UNKNOWN = "?"


@dataclass(frozen=True, slots=True)
class Leader:
    """A component's leader. `remark` describes problems with the other members."""

    service: str
    name: str
    remark: str = ""


async def find(settings: ClusterSettings, layout: Layout) -> list[Leader]:
    """Returns the leaders; unknown for those that time out. Works only on a control-plane node."""
    etcd = [] if settings.etcd_servers else [_of_store(settings, layout)]
    return list(await asyncio.gather(*etcd, *(_of_lease(layout, service) for service in LEASES)))


async def _of_lease(layout: Layout, service: str) -> Leader:
    path = f"/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/{LEASES[service]}"
    try:
        async with (
            asyncio.timeout(SECONDS),
            RestClient(KubeConfig.load(layout.super_admin_kubeconfig), "skiff") as client,
        ):
            lease = await client.get(path)
        return Leader(service, lease["spec"].get("holderIdentity") or "nobody")
    except (KubeConfigError, StatusError, httpx.TransportError, TimeoutError) as error:
        return Leader(service, UNKNOWN, str(error) or "no apiserver responds")


async def _of_store(settings: ClusterSettings, layout: Layout) -> Leader:
    try:
        async with etcd_members.client(layout, etcd_members.known_urls(settings, layout)) as etcd:
            async with asyncio.timeout(SECONDS):
                known, status = await etcd.members(), await etcd.status()
    except (RpcError, TimeoutError) as error:
        return Leader("etcd", UNKNOWN, str(error) or "too few members respond")
    silent = await asyncio.gather(
        *(etcd_members.is_unreachable(layout, member.client_urls, SECONDS) for member in known)
    )
    names = {member.id: member.name or member.peer_urls[0] for member in known}
    away = [names[member.id] for member, is_away in zip(known, silent, strict=True) if is_away]
    return Leader("etcd", names.get(status.leader, UNKNOWN), etcd_remark(len(known), away, status.errors))


def etcd_remark(members: int, away: Sequence[str], alarms: Sequence[str]) -> str:
    remarks = [f"members: {members}"]
    if away:
        remarks.append(f"no response from {', '.join(away)}")
    if any("NOSPACE" in alarm for alarm in alarms):
        remarks.append("full (NOSPACE): delete unneeded objects; writes resume within five minutes")
    return "; ".join(remarks)
