"""Queries the nodes for their images, and has them keep the local images that a rollback runs."""

from collections.abc import Collection, Mapping, Sequence

from component_base.suggested_commands import shell_command
from contracts.backup_manifests import Manifest
from contracts.rollbacks import rollback_tag, tagged_image_id
from cri_shim.images.peer_images import SOURCE_NODE_LABELS
from diagnostics.why.objects import field
from skiff.backup.node_parts import serve_part
from skiff.errors import CommandError
from skiff.operations.cluster import Cluster, is_ready
from skiff.repository.repository import Backups
from skiff.repository.saved_objects import SavedObject
from skiff.restore.files.agent_service import NodeRestores
from skiff.restore.rollback import image_pins
from skiff.restore.rollback.image_pins import NodeImages, Report


async def _relevant_nodes(cluster: Cluster, reports: Collection[Report]) -> list[str]:
    """Returns the Ready nodes that have run one of these images, or that share theirs."""
    reporters = {report.node for report in reports}
    names = []
    for name, node in sorted((await cluster.nodes()).items()):
        is_source = not field(node, "metadata.labels", {}).keys().isdisjoint(SOURCE_NODE_LABELS)
        if is_ready(node) and (is_source or name in reporters):
            names.append(name)
    return names


async def query(cluster: Cluster, stored: Sequence[SavedObject]) -> NodeImages:
    """Returns where the tags of the backup's pods point now."""
    reports = image_pins.reports_by_tag(stored)
    found = NodeImages()
    if not reports:
        return found
    nodes = await cluster.nodes()
    for name in await _relevant_nodes(cluster, [report for each in reports.values() for report in each]):
        try:
            async with cluster.agent(name, nodes.get(name)) as agent:
                found.digests[name] = await agent.call(NodeRestores.resolve_tags, sorted(reports))
        except (CommandError, OSError) as error:
            found.errors[name] = str(error)
    return found


async def keep(
    cluster: Cluster, backups: Backups, manifest: Manifest, stored: Sequence[SavedObject], images: Mapping[str, str]
) -> None:
    """Creates the `rollback_tag`s that the backup's pods had, or get by `images`. Can be repeated.

    A node that lacks an image loads it from the backup. Raises CommandError if no node has one of them.
    """
    reports, nodes = image_pins.reports_by_tag(stored), await cluster.nodes()
    ids = {tag: image_id for tag in reports if (image_id := tagged_image_id(images.get(tag, tag)))}
    wanted: dict[str, set[str]] = {}
    for tag, image_id in ids.items():
        for name in await _relevant_nodes(cluster, reports[tag]):
            wanted.setdefault(name, set()).add(image_id)
    kept: set[str] = set()
    for name, own in wanted.items():
        try:
            async with cluster.agent(name, nodes.get(name)) as agent:
                kept |= (present := own.intersection(await agent.call(NodeRestores.tag_images, sorted(own))))
            if present != own and (snapshot := manifest.node(name).snapshot):
                async with serve_part(cluster, backups, manifest, name, name) as (agent, access):
                    missing = sorted(own - present)
                    kept |= own.intersection(await agent.call(NodeRestores.restore_by_id, access, snapshot, missing))
        except (CommandError, OSError) as error:
            cluster.report(f"warning: node {name} may lack the earlier images: {error}")
    for tag, image_id in ids.items():
        if image_id not in kept:
            build = shell_command("skiff image build -t", rollback_tag(image_id))
            raise CommandError(
                f"no Ready node has the image that {tag} was at the backup, not even in its part of the backup; "
                f"build that version again with `{build} DIRECTORY`, and repeat this"
            )


async def load_removed(cluster: Cluster, backups: Backups, manifest: Manifest, stored: Sequence[SavedObject]) -> None:
    """Loads the saved local images on the nodes that may have removed a tag which the pods need."""
    nodes, lacking = await cluster.nodes(), set()
    for pod in (obj.body for obj in stored if obj.resource == "pods"):
        node = pod["spec"].get("nodeName", "")
        present = {name for image in field(nodes.get(node), "status.images", ()) for name in image.get("names", ())}
        for status in (*field(pod, "status.containerStatuses", ()), *field(pod, "status.initContainerStatuses", ())):
            if status.get("imageID", "").startswith("sha256:") and status["image"] not in present:
                lacking.add(node)
    for node in sorted(name for name in lacking if manifest.node(name).snapshot):
        try:
            async with serve_part(cluster, backups, manifest, node, node) as (agent, access):
                await agent.call(NodeRestores.restore_images, access, manifest.node(node).snapshot)
        except (CommandError, OSError) as error:
            cluster.report(f"warning: the local images of node {node} are not restored: {error}")
