"""Leases: validation and table columns."""

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, not_supported
from apimachinery.kind import Kind, Rules
from kinds.parts.table_cells import AGE, NAME


def validate(obj: Obj) -> Errors:
    strategy, place = (obj.get("spec") or {}).get("strategy"), SPEC.child("strategy", "strategy")
    known = strategy is None or "/" in strategy or strategy == "OldestEmulationVersion"
    return [] if known else [not_supported(place, strategy, ("OldestEmulationVersion",))]


LEASE = Kind(
    "coordination.k8s.io/v1 leases Lease n all",
    rules=Rules(create=validate, core_finalizers=False),
    columns=(NAME, "Holder|string||0|LeaseSpec.holderIdentity|spec.holderIdentity", AGE),
    created_by_put=True,
    needs_version=True,
)
