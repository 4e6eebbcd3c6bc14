"""CustomResourceDefinitions: defaulting, write strategy, warnings and table columns."""

import copy
from collections.abc import Iterator

from apimachinery import Obj
from apimachinery.fields import quote
from apimachinery.kind import Kind, Rules
from apimachinery.schema.build import KEPT_EMPTY_SCHEMA_FIELDS
from kinds.apiextensions.custom_resource_definition import validation as custom_resource_definition_validation
from kinds.apiextensions.custom_resource_definition.schemas import version_schemas, walk_schemas
from kinds.custom.schema import LIST_TYPE
from kinds.parts.table_cells import DEFAULT, NAME, Cells


def default(obj: Obj) -> None:
    spec = obj.setdefault("spec", {})
    names = spec.setdefault("names", {})
    kind = names.get("kind", "")
    if not names.get("singular"):
        names["singular"] = kind.lower()
    if not names.get("listKind") and kind:
        names["listKind"] = kind + "List"
    status = obj.setdefault("status", {})
    if not status.get("storedVersions"):
        stored = [version.get("name", "") for version in (spec.get("versions") or ()) if version.get("storage")]
        if stored:
            status["storedVersions"] = stored[:1]


def record_stored_version(definition: Obj) -> None:
    """Adds the CRD's storage version to `status.storedVersions`."""
    for version in definition.get("spec", {}).get("versions") or ():
        if version.get("storage"):
            status = definition["status"] = dict(definition.get("status") or {})
            stored = list(status.get("storedVersions") or ())
            if version.get("name") not in stored:
                stored.append(version.get("name"))
            status["storedVersions"] = stored
            return


def without_empty_parts(definition: Obj) -> Obj:
    """Returns the CRD without empty lists and maps in its schemas; the metadata is shared, not copied.

    Only validation distinguishes empty values from absent ones.
    """
    if not _empty_parts(definition):
        return definition
    rest = {**definition, "spec": copy.deepcopy(definition["spec"])}
    for schema, field in _empty_parts(rest):
        schema.pop(field, None)
    return rest


def _empty_parts(definition: Obj) -> list[tuple[Obj, str]]:
    schemas = walk_schemas(*version_schemas(definition))
    return [
        (schema, field)
        for schema in schemas
        for field in KEPT_EMPTY_SCHEMA_FIELDS
        if field in schema and not schema[field]
    ]


def warnings(obj: Obj, old: Obj | None) -> list[str]:
    now, then = (
        {text for schema in walk_schemas(*version_schemas(one)) for text in _schema_warnings(schema)}
        for one in (obj, old or {})
    )
    return sorted(now - then)


def _schema_warnings(schema: Obj) -> Iterator[str]:
    from apimachinery.formats import known_format

    name, kind = schema.get("format") or "", schema.get("type") or ""
    if name and not known_format(name, (kind,) if kind else ()):
        yield f"unrecognized format {quote(name)}"
    items = schema.get("items")
    if schema.get(LIST_TYPE) == "set" and isinstance(items, dict) and items.get("type") in {"object", "array"}:
        yield (
            f'{LIST_TYPE}: set for items of type "{items["type"]}" is not supported by server-side apply or '
            "CEL validation rules"
        )


def row(obj: Obj, now: float) -> Cells:
    return [",".join(sorted(one["name"] for one in (obj.get("spec") or {}).get("versions") or ()))]


CUSTOM_RESOURCE_DEFINITION = Kind(
    "apiextensions.k8s.io/v1 customresourcedefinitions CustomResourceDefinition c all short=crd,crds "
    "cat=api-extensions status:status key=apiextensions.k8s.io/customresourcedefinitions",
    defaults=default,
    rules=Rules(
        create=custom_resource_definition_validation.create,
        update=custom_resource_definition_validation.update,
        create_on_update=False,
        core_finalizers=False,
        subresources={"status": custom_resource_definition_validation.status_update},
    ),
    columns=(
        NAME,
        "Group|string||0|The API group of the custom resource.|spec.group",
        "Scope|string||0|Whether the resource is namespaced or cluster-scoped.|spec.scope",
        "Versions|string||0|The names of all versions.",
        DEFAULT[1],
    ),
    row=row,
    advice=warnings,
    first_status={"conditions": None, "acceptedNames": {"plural": "", "kind": ""}, "storedVersions": None},
    generation=("spec",),
    needs_version=True,
    prepare_for_create=lambda obj, now: record_stored_version(obj),
    prepare_for_update=lambda obj, old, now: record_stored_version(obj),
    stored=without_empty_parts,
)
