"""Leases: validation and table columns."""

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, not_supported
from apimachinery.kind import Kind, ValidationRules
from kinds.parts.table_cells import AGE, NAME


def validate(obj: Obj) -> Errors:
    strategy, field_path = (obj.get("spec") or {}).get("strategy"), SPEC.child("strategy", "strategy")
    is_supported = strategy is None or "/" in strategy or strategy == "OldestEmulationVersion"
    return [] if is_supported else [not_supported(field_path, strategy, ("OldestEmulationVersion",))]


LEASE = Kind(
    "coordination.k8s.io/v1 leases Lease n all",
    rules=ValidationRules(create=validate, core_finalizers=False),
    columns=(NAME, "Holder|string||0|LeaseSpec.holderIdentity|spec.holderIdentity", AGE),
    allow_create_on_update=True,
    requires_resource_version=True,
)
