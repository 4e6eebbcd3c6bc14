"""Rewrites the metadata by which Helm and kubectl would take a copied object for its original. Pure.

Compose and the manifests directory need nothing: they find objects by the project's or the file's namespace.
"""

from collections.abc import Sequence
from contextlib import suppress

import msgspec

from apimachinery import Obj
from apimachinery.patch.last_applied import ANNOTATION as LAST_APPLIED
from contracts import applysets
from diagnostics.why.objects import field
from skiff.repository.saved_objects import VOLUMES, SavedObject

HELM_NAMESPACE = "meta.helm.sh/release-namespace"


def helm_release(saved: SavedObject) -> str:
    """Returns the release of which this is a stored revision, or ""."""
    labels = field(saved.body, "metadata.labels", {})
    is_revision = saved.resource in ("secrets", "configmaps") and "release" in field(saved.body, "data", {})
    return labels.get("name", saved.name) if is_revision and labels.get("owner") == "helm" else ""


def rewrite(copies: Sequence[SavedObject], old: str, new: str) -> None:
    """Edits objects that were renamed from namespace `old` to `new`, in place."""
    applyset_ids = {
        old_id: applysets.applyset_id(saved.name, new, saved.body["kind"], saved.resource.partition(".")[2])
        for saved in copies
        if (old_id := field(saved.body, "metadata.labels", {}).get(applysets.ID))
    }
    for saved in copies:
        if not saved.namespace and saved.resource not in ("namespaces", VOLUMES):  # both namespaces use the same one
            continue
        metadata = saved.body["metadata"]
        labels, annotations = field(metadata, "labels", {}), field(metadata, "annotations", {})
        if annotations.get(HELM_NAMESPACE) == old:
            annotations[HELM_NAMESPACE] = new
        for key in (applysets.ID, applysets.PART_OF):
            if (new_id := applyset_ids.get(labels.pop(key, None))) and metadata.get("namespace"):
                labels[key] = new_id
        if applysets.NAMESPACES in annotations:
            annotations[applysets.NAMESPACES] = ""
        _rewrite_last_applied(metadata, annotations)


def _rewrite_last_applied(metadata: Obj, annotations: Obj) -> None:
    with suppress(KeyError, TypeError, ValueError, RecursionError):  # an invalid one is dropped
        applied = msgspec.json.decode(annotations.pop(LAST_APPLIED))
        applied["metadata"] |= {key: metadata[key] for key in ("name", "namespace") if key in metadata}
        annotations[LAST_APPLIED] = msgspec.json.encode(applied).decode() + "\n"
