"""Collects the hops from a Service to its endpoints, and from a client to each endpoint."""

import asyncio
import contextlib
from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from apimachinery import Obj
from diagnostics.client import UnavailableError
from diagnostics.trace import attempts, model, network, services
from diagnostics.trace.context import Context
from diagnostics.trace.listener import check_listener
from diagnostics.trace.model import Hop, blocked, first, host_port, not_checked, ok, ref, title
from diagnostics.trace.policies import Peer, pod_ips
from diagnostics.trace.services import Endpoint

#: How many endpoints of a Service are evaluated, and how many of these are probed.
MAX_ENDPOINTS, MAX_PROBED = 200, 8
PATH_STAGES = ("egress-policy", "node-path", "ingress-policy", "listener")


class Via(NamedTuple):
    """What lies between the source and the endpoints, if it changes the client address that they see."""

    nodes: Sequence[Peer] = ()
    #: True for an HTTP proxy. A node port keeps the client's address for endpoints on the same node.
    is_proxy: bool = False
    #: With externalTrafficPolicy Local, a node forwards only to its own endpoints.
    is_local: bool = False


DIRECT = Via()


async def find_endpoints(
    context: Context, service: Obj, port: Obj | int, family: str = ""
) -> tuple[list[Endpoint], Hop]:
    """Reads a Service's endpoints; see `services.ready_endpoints`. If there are none, the hop says why."""
    namespace, name = ref(service).namespace, ref(service).name
    try:
        slices = await context.reader.list("EndpointSlice", namespace, f"kubernetes.io/service-name={name}")
    except UnavailableError as error:
        return [], not_checked("endpoints", f"cannot read the endpoints of {title(service)}: {error}", service)
    if endpoints := services.ready_endpoints(service, slices, port, family):
        addresses = model.join_names(host_port(endpoint.ip, endpoint.port) for endpoint in endpoints)
        return endpoints, ok("endpoints", "observed", f"{title(service)} leads to {addresses}", service)
    pods = None
    with contextlib.suppress(UnavailableError):
        pods = await context.reader.list("Pod", namespace)
    return [], services.no_endpoints_hop(service, port, pods)


async def trace_endpoints(context: Context, endpoints: Sequence[Endpoint], via: Via = DIRECT) -> list[Hop]:
    """Returns the merged hops from the source to all endpoints."""
    groups: dict[tuple[object, ...], list[tuple[Endpoint, Obj | None]]] = {}
    for endpoint in endpoints[:MAX_ENDPOINTS]:
        pod = await _pod_of(context, endpoint)
        owners = pod["metadata"].get("ownerReferences") if pod else None
        key = (owners[0]["uid"] if owners else endpoint.ip, endpoint.node, endpoint.port)
        groups.setdefault(key, []).append((endpoint, pod))
    # The first replica of each workload on each node is probed before any second one.
    ranked = sorted((item for group in groups.values() for item in enumerate(group)), key=lambda item: item[0])
    probed = [_trace_endpoint(context, *target, via, context.probe) for _, target in ranked[:MAX_PROBED]]
    paths = list(await asyncio.gather(*probed))
    for rank, target in ranked[MAX_PROBED:]:
        hops = await _trace_endpoint(context, *target, via, False)
        if rank:  # a replica on the same node stands for it, except for the policies
            hops = [hop for hop in hops if hop.status != "unknown" or hop.stage.endswith("-policy")]
        paths.append(hops)
    if context.probe and len(ranked) > MAX_PROBED:
        context.notes.append(f"{MAX_PROBED} of {len(endpoints)} endpoints were probed.")
    merged = model.merge_endpoints(paths)
    if len(endpoints) > MAX_ENDPOINTS:
        merged.append(not_checked("endpoints", f"only {MAX_ENDPOINTS} of {len(endpoints)} endpoints were evaluated"))
    return merged


async def policy_hop(context: Context, direction: str, source: Peer, destination: Peer, port: int) -> Hop:
    """Reads and evaluates the source's "Egress" or the destination's "Ingress" policies."""
    namespace = (destination if direction == "Ingress" else source).namespace
    try:
        policies = await context.reader.list("NetworkPolicy", namespace)
    except UnavailableError as error:
        message = f"cannot read the NetworkPolicies of namespace {namespace}: {error}"
        return not_checked(network.POLICY_STAGES[direction], message)
    hop = network.policy_hop(policies, direction, source, destination, port, context.protocol)
    if hop.status == "blocked" and context.is_disabled("network-policy"):
        context.notes.append(
            "The add-on network-policy is disabled: policies apply only if a CNI plugin enforces them."
        )
    return hop


async def _pod_of(context: Context, endpoint: Endpoint) -> Obj | None:
    if not endpoint.pod:
        return None if context.node_with_ip(endpoint.ip) else await context.pod_with_ip(endpoint.ip)
    pod = await context.find("Pod", endpoint.namespace, endpoint.pod)
    # Users can write any targetRef into an EndpointSlice.
    return pod if pod and endpoint.ip in pod_ips(pod) else None


async def _endpoint_peer(context: Context, endpoint: Endpoint, pod: Obj | None) -> Peer:
    if pod:
        return replace(await context.pod_peer(pod), ips=(endpoint.ip,))
    if node := context.node_with_ip(endpoint.ip):
        return replace(context.node_peer(node), ips=(endpoint.ip,))
    if context.pod and endpoint.ip == (context.pod.get("status") or {}).get("hostIP"):
        return Peer(f"node {context.source.node}", ips=(endpoint.ip,), node=context.source.node)
    may_be_pod = bool(endpoint.pod) or not (await context.visible("Pod"))[1]
    return Peer(endpoint.ip, ips=(endpoint.ip,), is_unknown=may_be_pod)


async def _trace_endpoint(context: Context, endpoint: Endpoint, pod: Obj | None, via: Via, probe: bool) -> list[Hop]:
    source, port = context.source, endpoint.port
    peer = await _endpoint_peer(context, endpoint, pod)
    entries = [Peer(peer.node, node=peer.node)] if via.is_local else via.nodes
    clients = [node if via.is_proxy or node.node != peer.node else source for node in entries] or [source]
    hops = []
    if source.namespace and not via.is_proxy:
        hops.append(await policy_hop(context, "Egress", source, peer, port))
    if source != network.ANY_CLIENT:
        starts = entries or [source]
        hops.append(
            _worst([network.node_path_hop(start, peer, context.nodes, context.is_simulated) for start in starts])
        )
    if peer.namespace:
        hops.append(_worst([await policy_hop(context, "Ingress", client, peer, port) for client in clients]))
    if pod:
        context.destination_pods.append(ref(pod))
        hops.append(
            await check_listener(
                context.reader,
                pod,
                port,
                context.protocol,
                ip=endpoint.ip,
                probe=probe,
                send_requests=context.send_requests,
            )
        )
    else:
        hops.append(not_checked("listener", f"{endpoint.ip} is not a pod that you can read"))
    attempt = await context.connect(attempts.Request(endpoint.ip, port)) if probe and not via.nodes else None
    if attempt is None:
        return hops
    if attempt.succeeded:
        hops = attempts.confirm(hops, PATH_STAGES, context.notes)
    elif attempt.outcome != "was refused" and source.node:
        hops = _blame_node_path(hops, source, peer)
    return [*hops, attempts.connection_hop(attempt, source.name, host_port(endpoint.ip, port))]


def _blame_node_path(hops: list[Hop], source: Peer, destination: Peer) -> list[Hop]:
    """Attributes lost packets to the pod network, if all other hops are known to be ok."""
    if any(hop.status != "ok" for hop in hops if hop.stage != "node-path"):
        return hops
    place = f"between nodes {source.node} and" if source.node != destination.node else "on node"
    message = f"packets are lost {place} {destination.node}: {destination.name} listens, and no policy denies them"
    cause = blocked("node-path", "inferred", message, network.NODE_PATH_FIX)
    return [cause if hop.stage == "node-path" else hop for hop in hops]


def _worst(hops: Sequence[Hop]) -> Hop:
    return first(hops, "blocked") or first(hops, "unknown") or hops[0]
