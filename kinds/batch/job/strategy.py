"""The write strategy of Jobs: generated selectors and labels."""

from apimachinery import Obj

JOB_NAME_LABELS = ("job-name", "batch.kubernetes.io/job-name")
CONTROLLER_UID_LABELS = ("controller-uid", "batch.kubernetes.io/controller-uid")


def prepare_for_create(job: Obj, now: str) -> None:
    """Generates a new Job's pod selector and labels from its UID, unless spec.manualSelector is set.

    Conflicting values are left for validation to reject.
    """
    spec = job.setdefault("spec", {})
    if spec.get("manualSelector"):
        return
    metadata = job["metadata"]
    labels = spec.setdefault("template", {}).setdefault("metadata", {}).setdefault("labels", {})
    for label in JOB_NAME_LABELS:
        labels.setdefault(label, metadata.get("name", ""))
    for label in CONTROLLER_UID_LABELS:
        labels.setdefault(label, metadata.get("uid", ""))
    if spec.get("selector") is None:
        spec["selector"] = {}
    match_labels = spec["selector"].setdefault("matchLabels", {})
    match_labels.setdefault(CONTROLLER_UID_LABELS[1], metadata.get("uid", ""))


def set_default_labels(job: Obj, is_new: bool) -> None:
    """Copies the pod template's labels to a Job without labels, also on status updates."""
    if not job["metadata"].get("labels") and (labels := job["spec"]["template"].get("metadata", {}).get("labels")):
        job["metadata"]["labels"] = dict(labels)
