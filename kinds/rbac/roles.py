"""Roles, ClusterRoles and their bindings: validation and table columns."""

from functools import partial

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, invalid, not_supported, required, validate_one_of
from apimachinery.kind import Kind, ValidationRules
from kinds.parts.metadata import validate_label_selector
from kinds.parts.table_cells import AGE, NAME, Cells


def validate_role(obj: Obj) -> Errors:
    detail = "namespaced rules cannot apply to non-resource URLs"
    return [
        invalid(field_path.child("nonResourceURLs"), rule["nonResourceURLs"], detail)
        for field_path, rule in Path("rules").items(obj.get("rules"))
        if rule.get("nonResourceURLs")
    ]


def _validate_aggregation_rule(aggregation: Obj, path: Path) -> Errors:
    field_path = path.child("clusterRoleSelectors")
    for item_path, selector in field_path.items(aggregation.get("clusterRoleSelectors")):
        if errors := [*validate_label_selector(selector, item_path)]:
            yield from errors
            yield invalid(item_path, None, "invalid label selector.")


ROLE = Kind(
    "rbac.authorization.k8s.io/v1 roles Role n all",
    rules=ValidationRules(name=names.path_segment, create=validate_role, meta_on_update=True),
    allow_create_on_update=True,
)

CLUSTER_ROLE = Kind(
    "rbac.authorization.k8s.io/v1 clusterroles ClusterRole c all",
    rules=ValidationRules(
        name=names.path_segment, parts={"AggregationRule": _validate_aggregation_rule}, meta_on_update=True
    ),
    allow_create_on_update=True,
)


def _validate_binding(obj: Obj, *, namespaced: bool) -> Errors:
    kind = (obj.get("roleRef") or {}).get("kind") or ""
    supported = ("Role", "ClusterRole") if namespaced else ("ClusterRole",)
    yield from validate_one_of(Path("roleRef", "kind"), kind, supported)
    for item_path, subject in Path("subjects").items(obj.get("subjects")):
        if subject.get("kind") == "ServiceAccount" and subject.get("apiGroup"):
            yield not_supported(item_path.child("apiGroup"), subject["apiGroup"], ("",))
        if subject.get("kind") == "ServiceAccount" and not namespaced and not subject.get("namespace"):
            yield required(item_path.child("namespace"))


def table_row(obj: Obj, now: float) -> Cells:
    reference = obj.get("roleRef") or {}
    by_kind: dict[str, list[str]] = {"User": [], "Group": [], "ServiceAccount": []}
    for subject in obj.get("subjects") or ():
        kind = subject.get("kind")
        subject_name = subject.get("name") or ""
        if kind == "ServiceAccount":
            subject_name = f"{subject.get('namespace') or ''}/{subject_name}"
        if kind in by_kind:
            by_kind[kind].append(subject_name)
    role = f"{reference.get('kind') or ''}/{reference.get('name') or ''}"
    return [role, *(", ".join(subjects) for subjects in by_kind.values())]


def _binding_kind(name: str, scope: str) -> Kind:
    return Kind(
        f"rbac.authorization.k8s.io/v1 {name.lower()}s {name} {scope} all",
        rules=ValidationRules(
            name=names.path_segment, create=partial(_validate_binding, namespaced=scope == "n"), meta_on_update=True
        ),
        columns=(
            NAME,
            "Role|string||0|RoleBinding.roleRef",
            AGE,
            "Users|string||1|Users the role is given to.",
            "Groups|string||1|Groups the role is given to.",
            "ServiceAccounts|string||1|Service accounts the role is given to.",
        ),
        row=table_row,
        allow_create_on_update=True,
    )


ROLE_BINDING = _binding_kind("RoleBinding", "n")
CLUSTER_ROLE_BINDING = _binding_kind("ClusterRoleBinding", "c")
