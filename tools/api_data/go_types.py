"""Reads the Go types of Kubernetes' API: what their struct tags and markers say, and the schemas do not."""

import json
import re
from collections.abc import Iterator
from functools import cache, cached_property
from pathlib import Path
from typing import Any, NamedTuple

_STRUCT = re.compile(r"^type (\w+) struct \{\n(.*?)^\}", re.MULTILINE | re.DOTALL)
_FIELD = re.compile(r"((?:^[ \t]*//.*\n)*)^\t(?:(\w+)[ \t]+)?([^`\n/][^`\n]*?)[ \t]*`([^`]+)`", re.MULTILINE)
_ENUM = re.compile(r"^// \+enum\n(?:^//.*\n)*^type (\w+) string$", re.MULTILINE)
_VALUE = re.compile(r'^(?:const )?\s*\w+\s+(\w+)\s*=\s*"([^"]*)"', re.MULTILINE)
_CONVERTED = re.compile(r'^\s*\w+\s*=\s*(\w+)\("([^"]*)"\)', re.MULTILINE)
#: Constants whose value stands in another package.
_IMPORTED_CONSTANT = re.compile(r"^\s*\w+\s*=\s*(\w+)\((\w+)\.(\w+)\)", re.MULTILINE)
_IMPORT = re.compile(r'^\t(?:(\w+) )?"k8s\.io/api/([^"]+)"$', re.MULTILINE)
_TYPE = re.compile(r"(?:\[\]|\*|map\[\w+\])*(?:(\w+)\.)?(\w+)")


class GoField(NamedTuple):
    """A field of a struct; without a name in JSON if it is an embedded struct, whose fields are then its parent's."""

    name: str
    go_type: str
    number: str
    options: tuple[str, ...]
    comment: str

    @property
    def is_optional(self) -> bool:
        return self.go_type.startswith("*") or "omitzero" in self.options


class Package:
    """A Go package of a version of the API, such as `apps/v1`."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        files = [path for path in sorted(directory.glob("*.go")) if not re.search(r"_test\.|generated", path.name)]
        self._text = "\n".join(path.read_text() for path in files)
        self.structs = {name: tuple(_fields(body)) for name, body in _STRUCT.findall(self._text)}

    def constant(self, name: str) -> str:
        match = re.search(rf'^\s*{name}\s+\w*\s*=\s*"([^"]*)"', self._text, re.MULTILINE)
        assert match is not None, f"{self._directory} has no constant {name}"
        return match.group(1)

    @cached_property
    def _imported(self) -> "dict[str, Package]":
        api = self._directory.parent.parent
        return {
            alias or path.rpartition("/")[2]: load_package(api / path) for alias, path in _IMPORT.findall(self._text)
        }

    @cached_property
    def validated_enums(self) -> set[str]:
        """The enumerated types whose values upstream checks."""
        return set(re.findall(r"\+k8s:enum\n(?:^//.*\n)*^type (\w+) ", self._text, re.MULTILINE))

    def client_methods(self, struct: str) -> list[tuple[str, str]]:
        """(verb, subresource) of the methods that clients have for a kind besides the usual ones."""
        above = self._text.partition(f"\ntype {struct} struct {{")[0].rpartition("\n}\n")[2]
        return re.findall(r"\+genclient:method=\w+,verb=(\w+),subresource=(\w+)", above)

    @cached_property
    def enums(self) -> dict[str, list[str]]:
        """The values of each type that is marked `+enum`."""
        values_by_type: dict[str, list[str]] = {name: [] for name in _ENUM.findall(self._text)}
        for name, value in (*_VALUE.findall(self._text), *_CONVERTED.findall(self._text)):
            if name in values_by_type:
                values_by_type[name].append(value)
        for name, other, constant in _IMPORTED_CONSTANT.findall(self._text):
            if name in values_by_type:
                values_by_type[name].append(self._imported[other].constant(constant))
        return values_by_type

    def enum_fields(self, struct: str) -> Iterator[tuple[str, list[str]]]:
        """The fields of a struct that have an enumerated type, with the allowed values."""
        for field in self.structs.get(struct, ()):
            if not field.name:
                yield from self.enum_fields(field.go_type)
            elif match := _TYPE.fullmatch(field.go_type):
                owner = self._imported.get(match[1]) if match[1] else self
                if owner and (values := owner.enums.get(match[2])):
                    yield field.name, sorted(set(values))

    def openapi_default(self, field: GoField, schema: dict[str, Any], referred: dict[str, Any]) -> Any:
        """Returns a field's OpenAPI 3 default: its `+default` marker, else the zero value if it is always written, else
        None.
        """
        if marked := re.search(r"\+default=(?:ref\((\w+)\)|(.+))", field.comment):
            return self.constant(marked[1]) if marked[1] else json.loads(marked[2])
        if field.go_type.startswith(("*", "[", "map[")) or field.go_type.endswith("RawExtension"):
            return None
        if referred:
            return {} if referred.get("type") == "object" else None
        zeros = {"string": "", "integer": 0, "boolean": False}
        return None if {"omitempty", "omitzero"} & set(field.options) else zeros.get(schema.get("type", ""))


@cache
def load_package(directory: Path) -> Package:
    return Package(directory)


def _fields(body: str) -> Iterator[GoField]:
    for comment, name, kind, tags in _FIELD.findall(body):
        json_tag = re.search(r'json:"([^"]*)"', tags)
        number = re.search(r'protobuf:"\w+,(\d+),', tags)
        if json_tag is None:
            continue
        field, *options = json_tag[1].split(",")
        embedded = "inline" in options or not (field or name)
        if embedded or field not in ("", "-"):
            yield GoField("" if embedded else field, kind, number[1] if number else "", tuple(options), comment)
