"""Which fields of a kind's objects a `fieldSelector` may name, and how they are read.

They are upstream's; `kubectl describe` (events of an object) and kubelets (pods of a node) need them.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from msgspec import Struct

#: With this query, lists and watches of Nodes have only what proxies and DNS servers need, and only changes of that.
#: Every node watches all others, so their reports would cost the square of their number. Other servers ignore it.
NO_HEARTBEATS = {"skiff.dev/heartbeats": "false"}
#: The only label and the only taint that they have then.
ZONE, TO_BE_DELETED_TAINT = "topology.kubernetes.io/zone", "ToBeDeletedByClusterAutoscaler"
#: Their only annotation: the node's tunnel endpoint; see `contracts.pod_network`.
PEER_ANNOTATION = "networking.skiff.dev/peer"
#: With this query parameter, a SelfSubjectReview has the client's address in an annotation of the same name.
CLIENT_IP = "skiff.dev/client-ip"


class Metadata(Struct, gc=False):
    name: str = ""
    namespace: str = ""
    labels: dict[str, str] | None = None


class MetadataView(Struct, gc=False):
    metadata: Metadata


class SpecView(Struct, gc=False):
    metadata: Metadata
    spec: dict[str, Any] | None = None


class StatusView(Struct, gc=False):
    metadata: Metadata
    status: dict[str, Any] | None = None


def no_fields(view: Any) -> dict[str, str]:
    return {}


@dataclass(frozen=True, slots=True)
class SelectableFields:
    """The fields that field selectors support for a kind, and how to extract them."""

    #: The part of an object that has to be decoded for `read`.
    view: type[Struct] = MetadataView
    #: Returns the values by name, for every object the same names.
    read: Callable[[Any], dict[str, str]] = no_fields
    #: Other names that are accepted, with the field that each means.
    aliases: Mapping[str, str] = field(default_factory=dict)
    #: The version has field names of its own: only aliases are accepted.
    only_aliases: bool = False
    #: False for cluster-scoped kinds that reject `metadata.namespace`; others accept it, and it matches nothing.
    supports_namespace: bool = True
    #: Extract the fields per request instead of caching them: a busy hour brings thousands of Events, hardly any is
    #: ever selected, and the fields took as much memory as the objects.
    is_lazy: bool = False
    #: The error for an unknown name.
    unsupported_message: str = "field label not supported: {name}"


def field_value_text(value: Any) -> str:
    if value is None:
        return ""
    if isinstance(value, bool):
        return "true" if value else "false"
    return str(value)


def selectable_spec_fields(**fields: Any) -> SelectableFields:
    """Declares fields of `spec` as selectable; each keyword gives a field's name and its value if absent."""

    def read(view: SpecView) -> dict[str, str]:
        spec = view.spec or {}
        return {f"spec.{name}": field_value_text(spec.get(name, default)) for name, default in fields.items()}

    return SelectableFields(SpecView, read)


def selectable_status_fields(**fields: Any) -> SelectableFields:
    def read(view: StatusView) -> dict[str, str]:
        status = view.status or {}
        return {f"status.{name}": field_value_text(status.get(name, default)) for name, default in fields.items()}

    return SelectableFields(StatusView, read)
