"""ServiceAccounts: write strategy, warnings and table columns."""

from apimachinery import Obj
from apimachinery.kind import Kind, ValidationRules
from kinds.parts.table_cells import AGE, NAME

_MOUNTABLE = "kubernetes.io/enforce-mountable-secrets"


def clean_secret_references(account: Obj) -> None:
    """Removes all fields except `name` from a ServiceAccount's secret references."""
    for secret in account.get("secrets") or ():
        for field in [field for field in secret if field != "name"]:
            del secret[field]


def warnings(obj: Obj, old: Obj | None) -> list[str]:
    annotations, old_annotations = (
        (account or {}).get("metadata", {}).get("annotations") or () for account in (obj, old)
    )
    if _MOUNTABLE not in annotations or _MOUNTABLE in old_annotations:
        return []
    detail = "deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets"
    return [f"metadata.annotations[{_MOUNTABLE}]: {detail}"]


SERVICE_ACCOUNT = Kind(
    "v1 serviceaccounts ServiceAccount n all short=sa token:create:TokenRequest:authentication.k8s.io/v1",
    rules=ValidationRules(meta_on_update=True),
    warnings=warnings,
    columns=(NAME, AGE),
    return_deleted_object=True,
    prepare_for_create=lambda obj, now: clean_secret_references(obj),
    prepare_for_update=lambda obj, old, now: clean_secret_references(obj),
)
