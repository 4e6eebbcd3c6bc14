"""FlowSchemas and PriorityLevelConfigurations: validation and table columns."""

import math
from pathlib import Path as File

import orjson

from apimachinery import Obj, names
from apimachinery.conditions import find_condition
from apimachinery.fields import Errors, Path, forbidden, invalid, not_supported
from apimachinery.kind import ALL_METADATA, Kind, ValidationRules
from kinds.parts.table_cells import AGE, NAME, Cells, object_name

#: Every request must match something, so these two are in force even if their objects were deleted.
MANDATORY = ("exempt", "catch-all")
VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch")
_NAMESPACE = "each member of this list must be '*' or a DNS-1123 label; "


def built_in_flowcontrol_objects(kind: str) -> dict[str, Obj]:
    """Returns the default FlowSchemas or PriorityLevelConfigurations, according to `kind`, by name."""
    objects = orjson.loads(File(__file__).with_name("built_in.json").read_bytes())
    return {obj["metadata"]["name"]: obj for obj in objects if obj["kind"] == kind}


def _validate_mandatory_spec(obj: Obj) -> Errors:
    """Rejects changes to a mandatory object's spec, which the server would revert; only `spec.exempt` may change."""
    if object_name(obj) in MANDATORY:
        spec, expected = obj.get("spec") or {}, built_in_flowcontrol_objects(obj["kind"])[object_name(obj)]["spec"]
        if {**spec, "exempt": None} != {**expected, "exempt": None}:
            exception = " except the 'spec.exempt' field" if "exempt" in expected else ""
            yield invalid(Path("spec"), spec, f"spec of '{object_name(obj)}'{exception} must equal the fixed value")


def _validate_verbs(rule: Obj, path: Path) -> Errors:
    verbs = rule.get("verbs") or []
    unknown = "*" not in verbs and not set(verbs) <= set(VERBS)
    return [not_supported(path.child("verbs"), verbs, VERBS)] if unknown else []


def _validate_non_resource_rule(rule: Obj, path: Path) -> Errors:
    urls = rule.get("nonResourceURLs") or []
    yield from _validate_verbs(rule, path)
    for field_path, url in path.child("nonResourceURLs").items(urls if "*" not in urls else ()):
        if message := _url_error(url):
            yield invalid(field_path, url, message)


def _url_error(url: str) -> str:
    if not url:
        return "must not be empty"
    if not url.startswith("/"):
        return "must start with slash"
    if " " in url:
        return "must not contain white-space"
    if "//" in url:
        return "must not contain double slash"
    if "*" in url and (url.count("*") > 1 or not url.endswith("/*")):
        return "wildcard can only do suffix matching"
    return ""


def _validate_resource_rule(rule: Obj, path: Path) -> Errors:
    yield from _validate_verbs(rule, path)
    namespaces, field_path = rule.get("namespaces") or [], path.child("namespaces")
    if "*" not in namespaces:
        for item_path, namespace in field_path.items(namespaces):
            messages = names.dns1123_label(namespace)
            yield from [invalid(item_path, namespace, _NAMESPACE + text) for text in messages]


PARTS = {"NonResourcePolicyRule": _validate_non_resource_rule, "ResourcePolicyRule": _validate_resource_rule}


def flow_schema_sort_key(obj: Obj) -> tuple[int, str]:
    """Returns the sort key by which FlowSchemas are matched: matchingPrecedence, then name."""
    return (obj.get("spec") or {}).get("matchingPrecedence") or 0, object_name(obj)


def table_row(obj: Obj, now: float) -> Cells:
    return [find_condition(obj, "Dangling").get("status", "?")]


FLOW_SCHEMA = Kind(
    "flowcontrol.apiserver.k8s.io/v1 flowschemas FlowSchema c all status:status",
    rules=ValidationRules(parts=PARTS, create=_validate_mandatory_spec, meta_on_update=True),
    columns=(
        NAME,
        "PriorityLevel|string||0|PriorityLevelConfigurationReference.name|spec.priorityLevelConfiguration.name",
        "MatchingPrecedence|string||0|FlowSchemaSpec.matchingPrecedence|spec.matchingPrecedence=0",
        "DistinguisherMethod|string||0|FlowSchemaSpec.distinguisherMethod|spec.distinguisherMethod.type=<none>",
        AGE,
        "MissingPL|string||0|Whether its PriorityLevelConfiguration is missing.",
    ),
    row=table_row,
    initial_status={},
    generation_fields=("spec",),
    preserved_on_status_update=ALL_METADATA,
    row_order=flow_schema_sort_key,
)

HASH_BITS = 60
ROUND_TRIP_ANNOTATION = "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares"


def validate_priority_level(obj: Obj) -> Errors:
    if ROUND_TRIP_ANNOTATION in ((obj.get("metadata") or {}).get("annotations") or ()):
        yield forbidden(Path("metadata", "annotations"), f"annotation '{ROUND_TRIP_ANNOTATION}' is forbidden")
    yield from _validate_mandatory_spec(obj)


def _validate_queuing(queuing: Obj, path: Path) -> Errors:
    queues = queuing.get("queues") or 0
    hand = queuing.get("handSize") or 0
    if not 0 < hand <= queues or math.ceil(math.log2(queues) * hand) <= HASH_BITS:
        return []
    detail = f"required entropy bits of deckSize {queues} and handSize {hand} should not be greater than {HASH_BITS}"
    return [invalid(path.child("handSize"), hand, detail)]


PRIORITY_LEVEL_CONFIGURATION = Kind(
    "flowcontrol.apiserver.k8s.io/v1 prioritylevelconfigurations PriorityLevelConfiguration c all status:status",
    rules=ValidationRules(
        parts={"QueuingConfiguration": _validate_queuing}, create=validate_priority_level, meta_on_update=True
    ),
    columns=(
        NAME,
        "Type|string||0|PriorityLevelConfigurationSpec.type|spec.type",
        "NominalConcurrencyShares|string||0|LimitedPriorityLevelConfiguration.nominalConcurrencyShares|spec.limited.nominalConcurrencyShares=<none>",
        "Queues|string||0|QueuingConfiguration.queues|spec.limited.limitResponse.queuing.queues=<none>",
        "HandSize|string||0|QueuingConfiguration.handSize|spec.limited.limitResponse.queuing.handSize=<none>",
        "QueueLengthLimit|string||0|QueuingConfiguration.queueLengthLimit|spec.limited.limitResponse.queuing.queueLengthLimit=<none>",
        AGE,
    ),
    initial_status={},
    generation_fields=("spec",),
    preserved_on_status_update=ALL_METADATA,
)
