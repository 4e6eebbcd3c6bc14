"""`format.named("dns1123Label")` and similar: the formats of names and values in Kubernetes."""

from dataclasses import dataclass
from typing import Any, ClassVar

from apimachinery import names
from apimachinery.cel import types
from apimachinery.cel.libraries.network import parse_url
from apimachinery.cel.libraries.standard import string_scan_cost
from apimachinery.cel.library import Library
from apimachinery.cel.types import Type
from apimachinery.cel.values import NONE, Opaque, Optional
from apimachinery.names import Check

FORMAT_TYPE = types.struct("kubernetes.NamedFormat")
FORMATS = Library({"Format": FORMAT_TYPE})


@dataclass(frozen=True, slots=True)
class NamedFormat(Opaque):
    """A named string format, such as `dns1123Label`, as a CEL value.

    `cost` is the length that upstream assumes for the format's regular expression when it computes CEL costs.
    """

    cel_type: ClassVar[Type] = FORMAT_TYPE
    name: str
    check: Check
    cost: int


def _validate_uri(text: str) -> list[str]:
    try:
        parse_url(text)
    except ValueError as error:
        return [str(error)]
    return []


def _openapi_format_check(name: str, message: str) -> Check:
    def check(text: str) -> list[str]:
        from apimachinery.formats import matches_format

        return [] if matches_format(name, text) else [message]

    return check


def _prefix_check(check: Check) -> Check:
    """A prefix to which something will be added, so it may end with a dash."""
    return lambda text: check(f"{text[:-1]}a" if text.endswith("-") else text)


_BY_NAME = {
    named_format.name: named_format
    for named_format in (
        NamedFormat("dns1123Label", names.dns1123_label, 30),
        NamedFormat("dns1123Subdomain", names.dns1123_subdomain, 60),
        NamedFormat("dns1035Label", names.dns1035_label, 30),
        NamedFormat("qualifiedName", names.qualified_name, 60),
        NamedFormat("dns1123LabelPrefix", _prefix_check(names.dns1123_label), 30),
        NamedFormat("dns1123SubdomainPrefix", _prefix_check(names.dns1123_subdomain), 60),
        NamedFormat("dns1035LabelPrefix", _prefix_check(names.dns1035_label), 30),
        NamedFormat("labelValue", names.label_value, 40),
        NamedFormat("uri", _validate_uri, 1000),
        NamedFormat("uuid", _openapi_format_check("uuid", "does not match the UUID format"), 91),
        NamedFormat("byte", _openapi_format_check("byte", "invalid base64"), 84),
        NamedFormat("date", _openapi_format_check("date", "invalid date"), 125),
        NamedFormat("datetime", _openapi_format_check("datetime", "invalid datetime"), 125),
    )
}


def _cost(args: tuple[Any, ...], _result: Any) -> int:
    named_format: NamedFormat = args[0]
    return string_scan_cost(len(args[1]) + 1) * ((named_format.cost + 3) // 4)


@FORMATS.function("format.named(string) -> optional<Format>", "format-named")
def _named(name: str) -> Optional:
    found = _BY_NAME.get(name)
    return NONE if found is None else Optional(found)


@FORMATS.method("validate(Format, string) -> optional<list<string>>", "format-validate", _cost)
def _validate(named_format: NamedFormat, text: str) -> Optional:
    messages = named_format.check(text)
    return Optional(messages) if messages else NONE


for _format in _BY_NAME.values():
    FORMATS.function(f"format.{_format.name}() -> Format", f"format.{_format.name}")(
        lambda named_format=_format: named_format
    )
