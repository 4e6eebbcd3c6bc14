"""Joins each PVC with what is known about its data: node, usage, replica and backups. Pure."""

from collections.abc import Iterator, Mapping, Sequence

from apimachinery import Obj
from apimachinery.jsonpath import find
from contracts.problems import NodeReport
from contracts.volume_records import VolumeRecord
from contracts.volumes import OWN_PROVISIONERS, PROVISIONED_BY
from diagnostics.why.objects import field, name_of, namespace_of


def describe_claims(claims: Sequence[Obj], volumes: Sequence[Obj], reports: Mapping[str, NodeReport]) -> Iterator[Obj]:
    """Yields a row for each PVC. It has `record` only if its volume is known: None unless it is `standard`."""
    by_name = {name_of(volume): volume for volume in volumes}
    for claim in claims:
        row = {
            "namespace": namespace_of(claim),
            "name": name_of(claim),
            "phase": field(claim, "status.phase", "Pending"),
            "requested": field(claim, "spec.resources.requests.storage", "0"),
        }
        if row["phase"] == "Bound" and (volume := by_name.get(field(claim, "spec.volumeName"))):
            annotations = field(volume, "metadata.annotations", {})
            node = ", ".join(find(".spec.nodeAffinity..[?(@.key=='kubernetes.io/hostname')].values[*]", volume))
            row["node"] = node
            is_own = annotations.get(PROVISIONED_BY) in OWN_PROVISIONERS
            row["record"] = VolumeRecord.parse(annotations) if is_own else None
            row["usage"] = reports[node].volumes.get(name_of(volume)) if node in reports else None
        yield row
