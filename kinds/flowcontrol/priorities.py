"""FlowSchemas and PriorityLevelConfigurations: validation and table columns."""

import math
import re
from pathlib import Path as File

import orjson

from apimachinery import Obj, names
from apimachinery.conditions import condition
from apimachinery.fields import Errors, Path, forbidden, invalid, not_supported
from apimachinery.kind import ALL_METADATA, Kind, Rules
from kinds.parts.table_cells import AGE, NAME, Cells, name

#: Every request must match something, so these two are in force even if their objects were deleted.
MANDATORY = ("exempt", "catch-all")
_URL = re.compile(r"(?=/)(/[^/ *]+)*(/\*?)?")
VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch")
_NAMESPACE = "each member of this list must be '*' or a DNS-1123 label; "


def built_in(kind: str) -> dict[str, Obj]:
    """The FlowSchemas or PriorityLevelConfigurations of every cluster, by name."""
    listed = orjson.loads(File(__file__).with_name("built_in.json").read_bytes())
    return {one["metadata"]["name"]: one for one in listed if one["kind"] == kind}


def _fixed(obj: Obj) -> Errors:
    """Rejects changes to a mandatory object's spec, which the server would revert; only `spec.exempt` may change."""
    if name(obj) in MANDATORY:
        spec, wanted = obj.get("spec") or {}, built_in(obj["kind"])[name(obj)]["spec"]
        if {**spec, "exempt": None} != {**wanted, "exempt": None}:
            but = " except the 'spec.exempt' field" if "exempt" in wanted else ""
            yield invalid(Path("spec"), spec, f"spec of '{name(obj)}'{but} must equal the fixed value")


def _verbs(rule: Obj, path: Path) -> Errors:
    listed = rule.get("verbs") or []
    unknown = "*" not in listed and not set(listed) <= set(VERBS)
    return [not_supported(path.child("verbs"), listed, VERBS)] if unknown else []


def _other_rule(rule: Obj, path: Path) -> Errors:
    urls = rule.get("nonResourceURLs") or []
    yield from _verbs(rule, path)
    for place, url in path.child("nonResourceURLs").items(urls if "*" not in urls else ()):
        if not _URL.fullmatch(url):
            yield invalid(place, url, "must be a path without spaces and double slashes; '*' may only be its last part")


def _resource_rule(rule: Obj, path: Path) -> Errors:
    yield from _verbs(rule, path)
    namespaces, place = rule.get("namespaces") or [], path.child("namespaces")
    if "*" not in namespaces:
        for where, namespace in place.items(namespaces):
            wrong = names.dns1123_label(namespace)
            yield from [invalid(where, namespace, _NAMESPACE + text) for text in wrong]


PARTS = {"NonResourcePolicyRule": _other_rule, "ResourcePolicyRule": _resource_rule}


def precedence(obj: Obj) -> tuple[int, str]:
    """Returns the sort key by which FlowSchemas are matched: matchingPrecedence, then name."""
    return (obj.get("spec") or {}).get("matchingPrecedence") or 0, name(obj)


def row(obj: Obj, now: float) -> Cells:
    return [condition(obj, "Dangling").get("status", "?")]


FLOW_SCHEMA = Kind(
    "flowcontrol.apiserver.k8s.io/v1 flowschemas FlowSchema c all status:status",
    rules=Rules(parts=PARTS, create=_fixed, meta_on_update=True),
    columns=(
        NAME,
        "PriorityLevel|string||0|PriorityLevelConfigurationReference.name|spec.priorityLevelConfiguration.name",
        "MatchingPrecedence|string||0|FlowSchemaSpec.matchingPrecedence|spec.matchingPrecedence=0",
        "DistinguisherMethod|string||0|FlowSchemaSpec.distinguisherMethod|spec.distinguisherMethod.type=<none>",
        AGE,
        "MissingPL|string||0|Whether its PriorityLevelConfiguration is missing.",
    ),
    row=row,
    first_status={},
    generation=("spec",),
    kept_by_status=ALL_METADATA,
    row_order=precedence,
)

HASH_BITS = 60
ROUND_TRIP = "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares"


def level_validate(obj: Obj) -> Errors:
    if ROUND_TRIP in ((obj.get("metadata") or {}).get("annotations") or ()):
        yield forbidden(Path("metadata", "annotations"), f"annotation '{ROUND_TRIP}' is forbidden")
    yield from _fixed(obj)


def _queuing(queuing: Obj, path: Path) -> Errors:
    queues, hand = queuing.get("queues") or 0, queuing.get("handSize") or 0
    if not 0 < hand <= queues or math.ceil(math.log2(queues) * hand) <= HASH_BITS:
        return []
    detail = f"required entropy bits of deckSize {queues} and handSize {hand} should not be greater than {HASH_BITS}"
    return [invalid(path.child("handSize"), hand, detail)]


PRIORITY_LEVEL_CONFIGURATION = Kind(
    "flowcontrol.apiserver.k8s.io/v1 prioritylevelconfigurations PriorityLevelConfiguration c all status:status",
    rules=Rules(parts={"QueuingConfiguration": _queuing}, create=level_validate, meta_on_update=True),
    columns=(
        NAME,
        "Type|string||0|PriorityLevelConfigurationSpec.type|spec.type",
        "NominalConcurrencyShares|string||0|LimitedPriorityLevelConfiguration.nominalConcurrencyShares|spec.limited.nominalConcurrencyShares=<none>",
        "Queues|string||0|QueuingConfiguration.queues|spec.limited.limitResponse.queuing.queues=<none>",
        "HandSize|string||0|QueuingConfiguration.handSize|spec.limited.limitResponse.queuing.handSize=<none>",
        "QueueLengthLimit|string||0|QueuingConfiguration.queueLengthLimit|spec.limited.limitResponse.queuing.queueLengthLimit=<none>",
        AGE,
    ),
    first_status={},
    generation=("spec",),
    kept_by_status=ALL_METADATA,
)
