"""Decides which exact images a rollback runs instead of tags that have moved. Pure.

Only a pod's node knows what it ran, and a worker can report anything. A digest is looked up in the tag's repository.
A local image has only an ID, which on another node can be that of any image there. It runs under its `rollback_tag`.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from dataclasses import field as dataclass_field

from apimachinery import Obj
from contracts.rollbacks import rollback_tag, tagged_image_id
from cri_shim.images.builtin_images import BUILTIN_IMAGES
from cri_shim.images.image_refs import parse_reference
from diagnostics.why.objects import field
from kubeclient.drain import is_mirror_pod
from skiff.operations.inventory import HOSTNAME
from skiff.repository.saved_objects import SavedObject
from skiff.restore.namespace import object_differences, workload_state

_DIGEST = re.compile(r"(?P<repository>.*@)?(?P<digest>sha256:[0-9a-f]{64})")


@dataclass(frozen=True, slots=True)
class Report:
    """The exact image that a node has reported for a tag."""

    image: str
    node: str
    #: Whether the node has named another repository's digest, as earlier versions and other runtimes do if two names
    #: have the same image ID. The tag's own repository may lack that digest.
    is_foreign: bool = False


@dataclass(frozen=True, slots=True)
class Evidence:
    """What is known without relying on workers."""

    #: The nodes that may supply images to the others anyway.
    trusted_nodes: Collection[str]
    #: The node of each of the namespace's local volumes, by the name of its PVC.
    volume_nodes: Mapping[str, str]
    #: The tags and IDs of the local images in the trusted nodes' parts of the backup.
    saved_images: Collection[tuple[str, str]] = ()


@dataclass(frozen=True, slots=True)
class NodeImages:
    """Where tags point now. A running pod does not tell, since it keeps its image."""

    #: By node and tag: the ID and the repository digests of the image.
    digests: dict[str, dict[str, list[str]]] = dataclass_field(default_factory=dict)
    #: By node: why it could not be queried, such as an earlier version of skiff.
    errors: dict[str, str] = dataclass_field(default_factory=dict)

    def may_differ(self, tag: str, images: Collection[str]) -> bool:
        """Returns whether a node may have another image under a tag than these, which pods have reported."""
        if self.errors and any(map(_is_id, images)):
            return True
        reported = {image.rpartition("@")[2] for image in images}
        return any(tag in tags and reported.isdisjoint(tags[tag]) for tags in self.digests.values())

    def still_has(self, tag: str, report: Report) -> bool:
        """Returns whether a node still has the local image that it has reported under a tag."""
        return _is_id(report.image) and report.image in self.digests.get(report.node, {}).get(tag, ())


def moved_tags(
    stored: Sequence[SavedObject],
    live: Sequence[SavedObject],
    on_nodes: NodeImages | None = None,
    managed: Collection[str] = (),
) -> dict[str, list[Report]]:
    """Returns the reports at the backup for each tag that now has another image, or probably has, newest pod last.

    Otherwise an upgrade by a tag such as `latest` would not be undone. `stored` includes the backup's pods.
    Something would write the `managed` tags back, so their pull policy alone does not make them count.
    """
    before, now, on_nodes = reports_by_tag(stored), reports_by_tag(live), on_nodes or NodeImages()
    always_pulled = {c.get("image") for obj in stored for c in _containers(obj) if c.get("imagePullPolicy") == "Always"}
    moved = {}
    for tag, reports in before.items():
        images = {report.image for report in reports}
        if tag in now:
            has_moved = any(report.image not in images for report in now[tag])
        else:  # its pods are stopped, and any node may have pulled a newer image for them
            has_moved = not all(on_nodes.still_has(tag, report) for report in reports)
        # Only its registry knows what the next pull brings.
        is_pulled_again = tag in always_pulled and tag not in managed and not all(map(_is_id, images))
        if has_moved or is_pulled_again or on_nodes.may_differ(tag, images):
            moved[tag] = reports
    return moved


def unchanged_pods(saved: Sequence[SavedObject], live: Sequence[SavedObject]) -> set[str]:
    """Returns the RESOURCE/NAME of the pods without a controller that have their saved content and images.

    A pin would make the rollback create them again, which loses their emptyDirs and their containers' files.
    """
    present, found = {str(obj): obj for obj in live}, set()
    for pod in (obj for obj in saved if obj.resource == "pods"):
        now = present.get(str(pod))
        if now and reports_by_tag([pod]) == reports_by_tag([now]) and not object_differences.describe(pod, now.body):
            found.add(str(pod))
    return found


def users(tag: str, objects: Sequence[SavedObject]) -> list[SavedObject]:
    return [obj for obj in objects if tag in _images([obj])]


def choose(
    moved: Mapping[str, Sequence[Report]], saved: Sequence[SavedObject], live: Sequence[SavedObject], evidence: Evidence
) -> dict[str, str]:
    """Returns the image for each result of `moved_tags`, but leaves out those that a worker may have chosen for others.

    That of the newest pod counts, since it may have migrated the data. If that one is unconfirmed, the owner decides by
    putting a reported image into a `live` workload. `saved` has the objects that will be pinned.
    """
    chosen, in_templates = {}, _images([obj for obj in live if obj.resource != "pods"])
    for tag, reports in moved.items():
        image = reports[-1].image
        nodes = {report.node for report in reports if report.image == image}
        workloads = users(tag, [obj for owner in saved for obj in (owner, *owner.dependents)])
        saved_ids = sorted(image_id for saved_tag, image_id in evidence.saved_images if saved_tag == tag)
        if reports[-1].is_foreign and len(saved_ids) == 1:  # a local image has no repository to pull from
            chosen[tag] = saved_ids[0]
        elif (
            not nodes.isdisjoint(evidence.trusted_nodes)
            or (tag, image) in evidence.saved_images
            or ("@" in image and nodes == {report.node for report in reports})
            or all(_possible_nodes(obj, evidence.volume_nodes) <= nodes for obj in workloads)
        ):
            chosen[tag] = image
        elif accepted := [report.image for report in reports if report.image in in_templates]:
            chosen[tag] = accepted[-1]
    return chosen


def with_rollback_tags(
    chosen: Mapping[str, str], moved: Mapping[str, Sequence[Report]], on_nodes: NodeImages
) -> dict[str, str]:
    """Replaces the IDs among the results of `choose` by their `rollback_tag`, if their nodes can create that."""
    images = dict(chosen)
    for tag, image in chosen.items():
        if _is_id(image) and not any(report.node in on_nodes.errors for report in moved[tag]):
            images[tag] = rollback_tag(image)
    return images


def describe(images: Mapping[str, str]) -> list[str]:
    return [f"run {image} instead of {tag}, which may be newer now" for tag, image in images.items() if image != tag]


def describe_untagged(images: Mapping[str, str], on_nodes: NodeImages) -> list[str]:
    """Returns a warning for each ID that `with_rollback_tags` has left."""
    reasons = "; ".join(on_nodes.errors.values())
    return [
        f"warning: {image} gets no tag, so backups lack it, and its node may remove it or have done so: {reasons}"
        for image in images.values()
        if _is_id(image) and reasons
    ]


def describe_managed(tag: str) -> str:
    return (
        f"warning: {tag} is pulled again, and may be newer then; it gets no digest, since an operator or a sync would "
        "remove that"
    )


def describe_unconfirmed(tag: str, reports: Sequence[Report]) -> str:
    found = dict.fromkeys(f"{report.image} on node {report.node}" for report in reversed(reports))
    return (
        f"only workers say which image {tag} was at the backup, and it could run on other nodes: {', '.join(found)}; "
        "check that, and confirm one by giving it to its workload with `kubectl set image`"
    )


def describe_foreign(moved: Mapping[str, Sequence[Report]], chosen: Mapping[str, str]) -> list[str]:
    """Returns a warning for each chosen digest that was reported only for other repositories."""
    lines = []
    for tag, reports in moved.items():
        sources = [report for report in reports if report.image == chosen.get(tag)]
        if sources and all(report.is_foreign for report in sources):
            lines.append(
                f"warning: {chosen[tag]} has the digest that its node reported for another repository; "
                "if it cannot be pulled, choose an image with `kubectl set image`"
            )
    return lines


def pin(objects: Sequence[SavedObject], images: Mapping[str, str]) -> None:
    """Replaces tags by the results of `choose`, in place."""
    for saved in (each for owner in objects for each in (owner, *owner.dependents)):
        for container in _containers(saved):
            _replace_image(container, "image", "imagePullPolicy", images)
        for volume in field(saved.pod_spec, "volumes", ()):
            _replace_image(volume.get("image") or {}, "reference", "pullPolicy", images)


def _replace_image(source: Obj, name_key: str, policy_key: str, images: Mapping[str, str]) -> None:
    if source.get(name_key) not in images:
        return
    source[name_key] = images[source[name_key]]
    if _is_id(source[name_key]) and source.get(policy_key) == "Always":  # no registry has an ID
        source[policy_key] = "IfNotPresent"


def _is_id(image: str) -> bool:
    return image.startswith("sha256:")


def _possible_nodes(workload: SavedObject, volume_nodes: Mapping[str, str]) -> set[str]:
    """Returns the nodes to which a workload is bound by name or by its volumes; "" stands for any node."""
    spec = workload.pod_spec
    # A saved pod has the node that it was scheduled to, which a restore drops.
    name = "" if workload.resource == "pods" else field(spec, "nodeName", "")
    if name := name or field(spec, "nodeSelector", {}).get(HOSTNAME):
        return {name}
    claims = [field(volume, "persistentVolumeClaim.claimName") for volume in field(spec, "volumes", ())]
    first = field(workload.body, "spec.ordinals.start", 0)
    for template in field(workload.body, "spec.volumeClaimTemplates", ())[:1]:
        ordinals = range(first, first + min(field(workload.body, "spec.replicas", 1) or 1, len(volume_nodes) + 1))
        return {volume_nodes.get(f"{field(template, 'metadata.name')}-{workload.name}-{n}", "") for n in ordinals}
    return {volume_nodes[claim] for claim in claims if claim in volume_nodes} or {""}


def reports_by_tag(objects: Sequence[SavedObject]) -> dict[str, list[Report]]:
    """Returns the reports by tag, from the oldest pod's to the newest one's."""
    found: dict[str, list[Report]] = {}
    pods = (o for o in objects if o.resource == "pods" and not workload_state.is_finished("pods", o.body))
    for pod in sorted(pods, key=lambda pod: field(pod.body, "metadata.creationTimestamp", "")):
        if is_mirror_pod(pod.body):  # any worker can create one in any namespace
            continue
        tags = {container["name"]: container["image"] for container in _containers(pod)}
        for key in ("status.initContainerStatuses", "status.containerStatuses"):
            for status in field(pod.body, key, ()):
                tag, image = tags.get(status["name"]), _DIGEST.fullmatch(status.get("imageID", ""))
                if tag and image and not (_DIGEST.fullmatch(tag) or _is_builtin(tag)):
                    exact = f"{tag}@{image['digest']}" if image["repository"] else image[0]
                    is_foreign = bool(image["repository"]) and _repository(image[0]) != _repository(tag)
                    found.setdefault(tag, []).append(Report(exact, field(pod.body, "spec.nodeName", ""), is_foreign))
    return found


def _is_builtin(tag: str) -> bool:
    """Each node makes its own, which no backup has, so they differ without any upgrade."""
    try:
        return str(parse_reference(tag)) in BUILTIN_IMAGES
    except ValueError:
        return False


def _repository(reference: str) -> str:
    try:
        return parse_reference(reference).name
    except ValueError:
        return ""


def _images(objects: Sequence[SavedObject]) -> set[str]:
    """Returns the names of the containers' images, and the ID in each `rollback_tag`."""
    names = {container.get("image", "") for obj in objects for container in _containers(obj)}
    return names | set(filter(None, map(tagged_image_id, names)))


def _containers(saved: SavedObject) -> list[Obj]:
    return [*field(saved.pod_spec, "initContainers", ()), *field(saved.pod_spec, "containers", ())]
