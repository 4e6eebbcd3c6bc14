"""Reports nodes that do not run with the cluster's settings. Values may be secret, so findings only name settings."""

import asyncio
from collections.abc import AsyncIterator, Collection, Iterator, Mapping

from component_base.clock import Clock
from component_base.logs import escape_control_chars
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.request_errors import failures
from skiff.health.api_clients import shared_client
from skiff.health.report import REQUEST_SECONDS, describe_error, not_checked
from skiff.manifests import inventory
from skiff.manifests.files import ManifestError
from skiff.node.config import node_state, revisions
from skiff.node.config.cluster_values import Revision
from skiff.node.config.revisions import APPLY_COMMAND
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host.preflight import Finding
from skiff.node.membership import node_versions
from skiff.operations import running_maintenance
from skiff.pki import signed_revisions

REPAIRS_SUBJECT, SUBJECT, AGREEMENT_SUBJECT = "local settings", "cluster settings", "control-plane settings"
MANIFESTS_SUBJECT = "control-plane manifests"
MAX_NAMES = 5


def check_repairs(node: ClusterSettings, layout: Layout, clock: Clock) -> Iterator[Finding]:
    if repairs := revisions.local_repairs(node):
        detail = f"this node differs from the cluster's settings in: {_join(repairs)}"
        hint = f"{APPLY_COMMAND} on a control-plane node gives all nodes the same; see `skiff config view --cluster`"
        yield Finding(REPAIRS_SUBJECT, False, detail, hint, fatal=False, reason="ConfigurationDiffers")


async def check_revision(node: ClusterSettings, layout: Layout, clock: Clock) -> AsyncIterator[Finding]:
    try:
        config = KubeConfig.load(layout.own_kubeconfig(node.role))
        async with asyncio.timeout(2 * REQUEST_SECONDS), shared_client(config) as client:
            latest = await signed_revisions.read(client, node.role, layout)
            # Workers may not read the operation. A rollout that stops has always reached the control plane.
            is_ahead = node.revision is not None and node.revision.supersedes(latest)
            if is_ahead and (node.role == "worker" or await running_maintenance.exists(client)):
                return
    except failures(KubeConfigError) as error:
        yield not_checked(SUBJECT, describe_error(error))
        return
    for finding in evaluate_revision(node, latest, node_state.load(layout).failed_revision):
        yield finding


def evaluate_revision(node: ClusterSettings, latest: Revision | None, failed_id: str) -> Iterator[Finding]:
    own = node.revision
    if latest and latest.supersedes(own):
        has_failed = failed_id == latest.id
        detail = f"this node {'has failed with' if has_failed else 'has not taken'} revision {latest.number}"
        hint = "`skiff config sync` on this node tries again, and says why"
        yield Finding(SUBJECT, False, detail, hint, fatal=False, reason="ConfigurationOutdated")
    elif own and own.supersedes(latest):
        detail = f"this node has revision {own.number}, whose rollout has not succeeded"
        hint = f"{APPLY_COMMAND} completes it, or goes back with the earlier values"
        if revisions.is_final(node):
            detail = f"revision {own.number} is not stored in the cluster, so new nodes do not get it"
            hint = "`skiff config sync` on this node stores it"
        yield Finding(SUBJECT, False, detail, hint, fatal=False, reason="ConfigurationDiffers")
    elif own and own != latest:
        # Its number was given out again while this node was off, since the record of its rollout had been deleted.
        detail = f"this node's revision {own.number} is that of a rollout which has not succeeded"
        hint = f"{APPLY_COMMAND} gives all nodes the same settings"
        yield Finding(SUBJECT, False, detail, hint, fatal=False, reason="ConfigurationDiffers")
    elif own and (overrides := revisions.overrides(node)):
        yield Finding(SUBJECT, True, f"revision {own.number}; this node keeps its own {_join(overrides)}")
    elif own:
        yield Finding(SUBJECT, True, f"revision {own.number}")


async def check_agreement(node: ClusterSettings, layout: Layout, clock: Clock) -> AsyncIterator[Finding]:
    """Compares the control-plane nodes of a cluster that has no revision yet, as after an upgrade."""
    if node.role == "worker" or node.final_revision:
        return
    try:
        config = KubeConfig.load(layout.super_admin_kubeconfig)
        async with asyncio.timeout(2 * REQUEST_SECONDS), shared_client(config) as client:
            data = await signed_revisions.read_data(client)
            members = await node_versions.recorded_versions(client)
    except failures(KubeConfigError) as error:
        yield not_checked(AGREEMENT_SUBJECT, describe_error(error))
        return
    if signed_revisions.verified(data, node.role, layout):
        return
    for finding in evaluate_agreement(signed_revisions.node_digests(data, members)):
        yield finding


def evaluate_agreement(digests: Mapping[str, Mapping[str, str]]) -> Iterator[Finding]:
    """`digests` has the `revisions.comparable_digests` of each control-plane node."""
    disagreements = [
        f"{setting} ({' against '.join(map(', '.join, groups))})"
        for setting, groups in revisions.disagreements(digests).items()
    ]
    if disagreements:
        detail = f"the control-plane nodes disagree in: {_join(disagreements)}"
        hint = f"compare `skiff config view` on them, and choose with {APPLY_COMMAND}"
        yield Finding(AGREEMENT_SUBJECT, False, detail, hint, fatal=False, reason="ConfigurationDiffers")


async def check_manifests(node: ClusterSettings, layout: Layout, clock: Clock) -> AsyncIterator[Finding]:
    if node.role == "worker":
        return
    try:
        config = KubeConfig.load(layout.super_admin_kubeconfig)
        async with asyncio.timeout(2 * REQUEST_SECONDS), shared_client(config) as client:
            members = await node_versions.recorded_versions(client)
            entries = await inventory.read(client) if len(members) > 1 else {}
    except failures(KubeConfigError, ManifestError) as error:
        yield not_checked(MANIFESTS_SUBJECT, describe_error(error))
        return
    for finding in evaluate_manifests(entries, members):
        yield finding


def evaluate_manifests(entries: inventory.Inventory, members: Collection[str]) -> Iterator[Finding]:
    """Reports files that only some control-plane nodes have. A node reports by itself if its version differs."""
    lacking: dict[str, set[str]] = {}
    for entry in entries.values():
        copies = {name: copy for name, copy in entry.copies.items() if name in members and not copy.is_removed}
        for name in set(members) - copies.keys():
            lacking.setdefault(name, set()).update(copy.file for copy in copies.values())
    gaps = [f"{escape_control_chars(name)} lacks {_join(sorted(files))}" for name, files in lacking.items() if files]
    if gaps:
        detail = f"the manifests directories of the control-plane nodes differ: {'; '.join(sorted(gaps))}"
        hint = "copy these files there, or remove them on the other nodes; see `skiff manifests list`"
        yield Finding(MANIFESTS_SUBJECT, False, detail, hint, fatal=False, reason="ConfigurationDiffers")


def _join(names: list[str]) -> str:
    rest = f", and {len(names) - MAX_NAMES} more" if len(names) > MAX_NAMES else ""
    return escape_control_chars(", ".join(names[:MAX_NAMES])) + rest
