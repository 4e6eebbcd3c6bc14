"""Finds PVCs whose earlier data are on a node but have no PersistentVolume, as after the restore of an older backup."""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence

from apimachinery import Obj
from component_base.clock import Clock
from contracts import stored_volumes
from contracts.problems import PVC, ObjectReference
from contracts.volumes import CLAIMS, VOLUMES
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.request_errors import failures
from skiff.health.api_clients import shared_client
from skiff.health.report import REQUEST_SECONDS, describe_error, not_checked
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host.preflight import Finding

SUBJECT = "orphaned volumes"


async def check(node: ClusterSettings, layout: Layout, clock: Clock) -> AsyncIterator[Finding]:
    """Checks the volumes of all nodes. Workers may not list them."""
    if node.role == "worker":
        return
    try:
        config = KubeConfig.load(layout.super_admin_kubeconfig)
        async with asyncio.timeout(3 * REQUEST_SECONDS), shared_client(config) as client:
            nodes, claims, volumes = [(await client.get(path))["items"] for path in ("/api/v1/nodes", CLAIMS, VOLUMES)]
    except failures(KubeConfigError) as error:
        yield not_checked(SUBJECT, describe_error(error))
        return
    for finding in evaluate(nodes, claims, volumes):
        yield finding


def evaluate(nodes: Sequence[Obj], claims: Sequence[Obj], volumes: Sequence[Obj]) -> Iterator[Finding]:
    """Yields a problem for each PVC that waits for a choice, and a warning for each that has another volume."""
    # A recovery leaves a reserved one if its PVC exists with another volume, so its data are still not in use.
    reserved = {volume["metadata"]["name"] for volume in volumes if _is_reserved(volume)}
    known = {volume["metadata"]["name"] for volume in volumes} - reserved
    orphans: dict[str, list[tuple[str, str]]] = {}
    for metadata in (node["metadata"] for node in nodes):
        for volume, digest in stored_volumes.decode(metadata.get("annotations") or {}).items():
            if volume not in known:
                orphans.setdefault(digest, []).append((metadata["name"], volume))
    for claim in claims:
        metadata = claim["metadata"]
        if (metadata.get("annotations") or {}).get(stored_volumes.START_EMPTY) == "true":
            continue
        key = f"{metadata['namespace']}/{metadata['name']}"
        owner = ObjectReference.of(PVC, metadata)
        for node, volume in orphans.get(stored_volumes.claim_digest(key), ()):
            hint = stored_volumes.how_to_choose(key, node, volume)
            if claim["spec"].get("volumeName") not in (None, "", volume):
                hint += ". To use it, first delete the PVC with its present data, or add `--as NAMESPACE/PVC`"
                yield Finding(
                    SUBJECT,
                    False,
                    f"PVC {key} is bound, but has other data on node {node}",
                    hint,
                    False,
                    owner=owner,
                    reason="VolumeHasOtherData",
                )
            elif volume not in reserved:
                yield Finding(
                    SUBJECT,
                    False,
                    f"PVC {key} is pending, and has earlier data on node {node}",
                    hint,
                    owner=owner,
                    reason="VolumeOrphaned",
                )


def _is_reserved(volume: Obj) -> bool:
    """Returns whether a PersistentVolume waits for the PVC that it names."""
    return volume.get("status", {}).get("phase") == "Available" and bool(volume["spec"].get("claimRef"))
