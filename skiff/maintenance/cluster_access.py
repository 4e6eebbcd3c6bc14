"""Reads the snapshot, and signs calls to agents. Functions raise CommandError, StatusError or TransportError."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import TypeVar

from apimachinery import Obj
from contracts.volumes import VOLUMES
from skiff.health import api, datastore
from skiff.maintenance.agent_service import MaintenanceGrant, NodeMaintenance, Verb
from skiff.maintenance.maintenance_job import Job
from skiff.maintenance.snapshot import Snapshot
from skiff.node.config import settings
from skiff.node.host.preflight import Finding
from skiff.operations.agent_client import Agent
from skiff.operations.cluster import Cluster, is_ready
from skiff.pki import rotation_record

#: No kubelet may set it.
ROLE_LABEL = "node-role.kubernetes.io/control-plane"
MAX_PARALLEL_NODES = 8
T = TypeVar("T")


def control_plane_nodes(nodes: Mapping[str, Obj]) -> set[str]:
    return {name for name, node in nodes.items() if ROLE_LABEL in node["metadata"].get("labels", ())}


async def read_snapshot(cluster: Cluster) -> Snapshot:
    problem = await control_plane_problem(cluster)  # first, since it may take seconds
    nodes = await cluster.nodes()
    # The member and the apiserver of a stopping node respond until its pods have stopped.
    if down := [name for name in control_plane_nodes(nodes) if not is_ready(nodes[name])]:
        problem = problem or f"control-plane node {min(down)} is not Ready"
    return Snapshot(
        nodes=nodes,
        pods=await cluster.pods(),
        controllers=[
            controller | {"kind": kind}
            for kind in ("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet")
            for controller in await cluster.items(f"/apis/apps/v1/{kind.lower()}s")
        ],
        budgets=await cluster.items("/apis/policy/v1/poddisruptionbudgets"),
        volumes=await cluster.items(VOLUMES),
        namespaces=await cluster.items("/api/v1/namespaces"),
        control_plane_problem=problem,
    )


async def control_plane_problem(cluster: Cluster) -> str:
    """Returns what `skiff status` finds wrong with the datastore's members or the apiservers, or ""."""
    for check in (datastore.check_datastore, api.check_apiservers):
        results = [result async for result in check(settings.require(cluster.layout), cluster.layout, cluster.clock)]
        for result in results:
            # A single failed apiserver is only a note there.
            if isinstance(result, Finding) and not result.ok and (result.fatal or check is api.check_apiservers):
                return ": ".join((result.subject, result.detail, *result.errors))
    return ""


async def sign_grant(cluster: Cluster, agent: Agent, verb: Verb, uid: str, job: Job | None = None) -> str:
    """Returns the proof for an agent's next call. It names the node that was dialled, which cannot pass it on."""
    nonce = await agent.call(NodeMaintenance.challenge)
    return rotation_record.sign(MaintenanceGrant(agent.node, nonce, verb, uid, job), cluster.layout)


async def for_each_node(names: Iterable[str], work: Callable[[str], Awaitable[T]]) -> dict[str, T]:
    """Returns the result of `work` for each node. A few run at a time."""
    slots = asyncio.Semaphore(MAX_PARALLEL_NODES)

    async def run(name: str) -> tuple[str, T]:
        async with slots:
            return name, await work(name)

    return dict(await asyncio.gather(*map(run, names)))
