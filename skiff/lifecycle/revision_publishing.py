"""Brings the stored revision and this node's copy into line, where that changes no setting.

Functions raise CommandError, StatusError or a transport error.
"""

import json

from msgspec.structs import replace

from kubeclient.kubeconfig import KubeConfig
from kubeclient.request_errors import failures
from kubeclient.rest import RestClient
from skiff.errors import CommandError
from skiff.node.config import revisions, settings
from skiff.node.config.cluster_values import Revision
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.membership import node_versions
from skiff.node.workflow import Reporter
from skiff.pki import incarnation, signed_revisions


def connect(node: ClusterSettings, layout: Layout) -> RestClient:
    return RestClient(KubeConfig.load(layout.own_kubeconfig(node.role)), "skiff")


async def is_alone(client: RestClient, node: ClusterSettings) -> bool:
    """Returns whether this is the cluster's only node.

    A node that has joined never counts as that: it has inherited values from the API, and must not sign them unasked.
    """
    if node.role == "worker" or node.store_peers:
        return False
    names = {item["metadata"]["name"] for item in (await client.get("/api/v1/nodes", {"limit": "2"}))["items"]}
    return names | (await node_versions.recorded_versions(client)).keys() <= {node.node_name}


async def read_latest(client: RestClient, layout: Layout) -> Revision | None:
    """Returns the last revision whose rollout has succeeded, as far as the API and a control-plane node's copy know."""
    node = settings.require(layout)
    stored = await signed_revisions.read(client, node.role, layout)
    own = node.final_revision if node.role == "control-plane" else None
    if own and own.incarnation == incarnation.read_id(layout) and own.supersedes(stored):
        return own
    return stored


async def exchange(client: RestClient, layout: Layout) -> Revision | None:
    """Returns the result of `read_latest`, and keeps a copy of it.

    A control-plane node also repairs the Secrets if they are missing, forged or older than its copy.
    """
    latest = await read_latest(client, layout)
    node = settings.require(layout)
    if latest and latest.supersedes(node.final_revision):
        settings.save(layout.settings, replace(node, final_revision=latest))
    if latest and node.role == "control-plane":
        await signed_revisions.publish(client, latest, layout)
    return latest


async def _issue(client: RestClient, latest: Revision | None, layout: Layout) -> Revision:
    """Makes the values with which the only node runs the cluster's."""
    proposal = signed_revisions.verified_proposal(await signed_revisions.read_data(client), layout)
    node = settings.require(layout)
    known = latest, node.revision, proposal.revision if proposal else None
    # An earlier version drops the node's copy, which tells the cluster's mirrors and flags from the node's own.
    values = revisions.shared_values(replace(node, revision=node.revision or latest))
    revision = revisions.successor(values, known, incarnation.read_id(layout))
    # Once it is issued, there is no going back from a trial: the node would only catch up again.
    layout.previous_settings.unlink(missing_ok=True)
    # Saved first, so that `exchange` completes this after an interruption.
    settings.save(layout.settings, replace(node, revision=revision, final_revision=revision))
    await signed_revisions.publish(client, revision, layout)
    return revision


async def after_start(layout: Layout, report: Reporter) -> None:
    """Publishes what a control-plane node knows, once it runs with its settings. Only warns if that fails."""
    node = settings.require(layout)
    if node.role == "worker" or node.import_pending:
        return
    try:
        async with connect(node, layout) as client:
            latest = await exchange(client, layout)
            is_behind = latest is not None and latest.supersedes(node.revision)
            # An earlier version drops the node's copy, and may have changed its settings since.
            has_changes = node.revision is None or (bool(revisions.local_repairs(node)) and not is_behind)
            if has_changes and await is_alone(client, node):
                issued = await _issue(client, latest, layout)
                if node.revision:
                    report(f"the cluster's settings are now revision {issued.number}")
            elif repairs := revisions.local_repairs(node):
                report(f"warning: this node differs from the cluster in: {', '.join(repairs)}")
            elif latest is None:
                record = {signed_revisions.NODE_PREFIX + node.node_name: json.dumps(revisions.comparable_digests(node))}
                await signed_revisions.update_data(client, node.role, lambda data: data | record)
    except failures(CommandError) as error:
        # A webhook whose pods do not run yet may deny the write, and must not keep the node from starting.
        report(f"warning: the cluster's settings could not be stored: {error}; the next `skiff up` tries again")
