"""Roles, ClusterRoles and their bindings: validation and table columns."""

from functools import partial

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, invalid, not_supported, one_of, required
from apimachinery.kind import Kind, Rules
from kinds.parts.metadata import label_selector
from kinds.parts.table_cells import AGE, NAME, Cells


def validate_role(obj: Obj) -> Errors:
    detail = "namespaced rules cannot apply to non-resource URLs"
    return [
        invalid(place.child("nonResourceURLs"), rule["nonResourceURLs"], detail)
        for place, rule in Path("rules").items(obj.get("rules"))
        if rule.get("nonResourceURLs")
    ]


def _aggregation(aggregation: Obj, path: Path) -> Errors:
    place = path.child("clusterRoleSelectors")
    for where, selector in place.items(aggregation.get("clusterRoleSelectors")):
        if wrong := [*label_selector(selector, where)]:
            yield from wrong
            yield invalid(where, None, "invalid label selector.")


ROLE = Kind(
    "rbac.authorization.k8s.io/v1 roles Role n all",
    rules=Rules(name=names.path_segment, create=validate_role, meta_on_update=True),
    created_by_put=True,
)

CLUSTER_ROLE = Kind(
    "rbac.authorization.k8s.io/v1 clusterroles ClusterRole c all",
    rules=Rules(name=names.path_segment, parts={"AggregationRule": _aggregation}, meta_on_update=True),
    created_by_put=True,
)


def _binding(obj: Obj, *, namespaced: bool) -> Errors:
    kind = (obj.get("roleRef") or {}).get("kind") or ""
    known = ("Role", "ClusterRole") if namespaced else ("ClusterRole",)
    yield from one_of(Path("roleRef", "kind"), kind, known)
    for where, subject in Path("subjects").items(obj.get("subjects")):
        if subject.get("kind") == "ServiceAccount" and subject.get("apiGroup"):
            yield not_supported(where.child("apiGroup"), subject["apiGroup"], ("",))
        if subject.get("kind") == "ServiceAccount" and not namespaced and not subject.get("namespace"):
            yield required(where.child("namespace"))


def row(obj: Obj, now: float) -> Cells:
    reference = obj.get("roleRef") or {}
    by_kind: dict[str, list[str]] = {"User": [], "Group": [], "ServiceAccount": []}
    for subject in obj.get("subjects") or ():
        kind, own = subject.get("kind"), subject.get("name") or ""
        if kind == "ServiceAccount":
            own = f"{subject.get('namespace') or ''}/{own}"
        if kind in by_kind:
            by_kind[kind].append(own)
    role = f"{reference.get('kind') or ''}/{reference.get('name') or ''}"
    return [role, *(", ".join(listed) for listed in by_kind.values())]


def _kind(name: str, scope: str) -> Kind:
    return Kind(
        f"rbac.authorization.k8s.io/v1 {name.lower()}s {name} {scope} all",
        rules=Rules(name=names.path_segment, create=partial(_binding, namespaced=scope == "n"), meta_on_update=True),
        columns=(
            NAME,
            "Role|string||0|RoleBinding.roleRef",
            AGE,
            "Users|string||1|Users the role is given to.",
            "Groups|string||1|Groups the role is given to.",
            "ServiceAccounts|string||1|Service accounts the role is given to.",
        ),
        row=row,
        created_by_put=True,
    )


ROLE_BINDING = _kind("RoleBinding", "n")
CLUSTER_ROLE_BINDING = _kind("ClusterRoleBinding", "c")
