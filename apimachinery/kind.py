"""The per-kind REST strategy: names, defaulting, validation, write hooks and table columns."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, Warnings
from apimachinery.selectable import SelectableFields

CreateRule = Callable[[Obj], Errors]
UpdateRule = Callable[[Obj, Obj], Errors]
#: (new object, stored object, now): changes the new one in place.
UpdateHook = Callable[[Obj, Obj, str], None]

#: Metadata that clients set.
USER_METADATA_FIELDS = ("labels", "annotations", "finalizers", "ownerReferences")
#: Metadata that a write of the status resets for many kinds.
RESET_BY_STATUS = ("deletionTimestamp", "generation", "selfLink", *USER_METADATA_FIELDS)
#: All metadata but managedFields, which record the write.
ALL_METADATA = (
    *RESET_BY_STATUS,
    *("name", "generateName", "namespace", "uid", "resourceVersion", "creationTimestamp", "deletionGracePeriodSeconds"),
)
DEFAULT_SELECTABLE = SelectableFields()
#: For `Kind.generation_fields`: every field counts, even an empty one.
EVERY_FIELD = ("*",)


def no_errors(obj: Obj) -> Errors:
    return []


@dataclass(frozen=True, slots=True)
class ValidationRules:
    """How objects of a kind are validated, apart from the rules for all metadata.

    `update` has the additional rules for updates. With `create_on_update`, the rules for new objects also apply to the
    new version; with `meta_on_update`, its metadata is also checked like a new object's.
    """

    name: Callable[[str], list[str]] = names.dns1123_subdomain
    create: CreateRule = no_errors
    update: UpdateRule | None = None
    #: Short type name -> handwritten validator, for what the declarative rules of `kinds/parts/field_rules.py` cannot
    #: express.
    parts: Mapping[str, Callable[[Any, Path], Errors]] = field(default_factory=dict)
    create_on_update: bool = True
    meta_on_update: bool = False
    #: whether a new object's generateName is checked besides the name that was generated from it
    validate_generate_name: bool = True
    core_finalizers: bool = True
    #: the same as `core_finalizers`, for writes to the status
    core_finalizers_in_status: bool = True
    #: whether a new object's metadata is checked first; an Event's is checked only if all else is valid
    metadata: bool = True
    #: subresource -> its rule; the caller also applies the metadata rules for updates
    subresources: dict[str, UpdateRule] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Kind:
    """The REST strategy of a kind: all kind-specific behaviour besides its schema.

    Fields are listed in the order in which a write uses them. Hooks get the whole object and mutate it in place, unless
    their comment says otherwise. An updated object may share parts with the stored object, which must never change.
    """

    #: Its resources, a line for each served version, the preferred one first: see `kinds/resources.py`.
    resources: str = ""
    #: Sets defaults.
    defaults: Callable[[Obj], None] | None = None
    #: version -> its defaults, where they differ.
    defaults_by_version: Mapping[str, Callable[[Obj], None]] = field(default_factory=dict)

    # -- What the server sets or resets, after admission and before validation

    #: The status that a new object starts with, written as upstream's encoder writes zero values; by version if a
    #: version has another one.
    initial_status: Obj | None = None
    initial_status_by_version: Mapping[str, Obj] = field(default_factory=dict)
    #: The top-level fields whose change increments metadata.generation.
    generation_fields: tuple[str, ...] | None = None
    #: The generation of new objects; 0: none.
    initial_generation: int = 1
    #: Returns an additional value whose change increments the generation.
    generation_extra: Callable[[Obj], Any] | None = None
    #: Changing a feature-gated field (see `dropped.json`) increments the generation, although it is not stored.
    disabled_fields_bump_generation: bool = False
    #: (object, now) -> warnings; its metadata.uid is set already.
    prepare_for_create: Callable[[Obj, str], list[str] | None] | None = None
    prepare_for_update: UpdateHook | None = None
    #: (object, stored object, None for a new one): removes fields whose change still makes a new generation.
    drop_fields: Callable[[Obj, Obj | None], None] | None = None
    prepare_for_status_update: UpdateHook | None = None
    #: Subresource other than status -> the hook that prepares a write to it.
    prepare_for_subresource: Mapping[str, UpdateHook] = field(default_factory=dict)
    #: Metadata that a write of the status does not change.
    preserved_on_status_update: tuple[str, ...] = ()
    #: subresource, "" for the object -> the fields that its writers do not own, if these are not the usual ones.
    reset_fields: Mapping[str, Obj] = field(default_factory=dict)

    # -- Validation, and what follows it

    rules: ValidationRules = field(default_factory=ValidationRules)
    #: (object, stored object or None) -> warnings for the client whose object is accepted.
    warnings: Callable[[Obj, Obj | None], Warnings] | None = None
    #: (object, whether it is new): changes that are applied after validation.
    canonicalize: Callable[[Obj, bool], None] | None = None
    #: The object as it is stored, without what was only kept for admission and validation; shares its metadata.
    to_stored: Callable[[Obj], Obj] | None = None
    #: apiVersion -> the same object in that version, as a new one without `apiVersion`.
    conversions: Mapping[str, Callable[[Obj], Obj]] = field(default_factory=dict)

    # -- Exceptions from how objects are written and deleted

    #: A PUT creates an absent object.
    allow_create_on_update: bool = False
    #: A PUT must give the resourceVersion that it replaces.
    requires_resource_version: bool = False
    #: DELETE returns the deleted object instead of a Status.
    return_deleted_object: bool = False
    #: Dependents are orphaned if the client names no policy: old clients rely on it.
    orphans_by_default: bool = False

    #: Objects expire after the apiserver's `--event-ttl`.
    expires: bool = False
    #: Without a name, generateName is used as the name.
    generate_name_is_name: bool = False
    #: The server records the requesting user in the spec of a new object, since others rely on it.
    records_requester: bool = False
    #: Has CEL device selectors, which are slow to validate.
    is_slow_to_validate: bool = False
    #: The group that errors name, if it is another one than the object's.
    group_in_errors: str | None = None

    # -- What clients read

    selectable: SelectableFields = DEFAULT_SELECTABLE
    #: The part of an object that readers with `NO_HEARTBEATS` get, without its resourceVersion; None: all of it.
    without_heartbeats: Callable[[Obj], Obj] | None = None
    #: (text, change): an object whose JSON contains the text is read as `change` returns it.
    read_decorator: tuple[bytes, Callable[[Obj], Obj]] | None = None
    #: The metadata for PartialObjectMetadata responses.
    partial_metadata: Callable[[Obj], Obj] | None = None
    #: Whether a large object consists mostly of bytes that are compressed or random, such as a Helm release.
    has_opaque_data: bool = False

    #: The columns of its table; `kinds/table.py` says how a line is read.
    columns: tuple[str, ...] | None = None
    #: (object, now) -> the cells of the columns that name no field, in their order.
    row: Callable[[Obj, float], list[Any]] | None = None
    #: The conditions of a row.
    row_conditions: Callable[[Obj], list[Obj] | None] | None = None
    #: Changes the cells of a list's rows where they depend on other objects of the list.
    adjust_rows: Callable[[Sequence[tuple[Obj, list[Any]]]], None] | None = None
    #: The sort key of rows; None keeps the list's order.
    row_order: Callable[[Obj], Any] | None = None
