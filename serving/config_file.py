"""Configuration files of flags; above all `--config FILE` of a component, where most fields stand for other flags.

A YAML file beside the component's flags is the schema of its kind, in the words of CustomResourceDefinitions and these:

    flag: NAME    the field sets this flag, unless that is given; "", 0 and 0s mean its default
    zero: true    0 is 0
    join: "<"     of a map: the flag has KEY<VALUE
    own: true     the component reads the field itself

Other fields have no effect here. A value that is not their `default` causes a warning.
"""

import re
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from types import ModuleType
from typing import Any, TypeVar

import msgspec

from apimachinery import Obj
from apimachinery.fields import quote
from component_base.flags import ConfigFileValues, Flag, FlagError, FlagSet
from component_base.lazy import lazily

yaml_body = lazily("apimachinery.schema.yaml_body")  # most components have no such file
#: How upstream's files ask for defaults.
UNSET: tuple[Any, ...] = "", "0s", 0, [], {}
GROUP = "apiserver.config.k8s.io"
T = TypeVar("T")
_UNKNOWN = re.compile(r"Object contains unknown field `(?P<field>.*?)`(?: - at `\$\.?(?P<place>.*)`)?$", re.DOTALL)
_PLACE = re.compile(r" - at `\$\.?(.*)`$", re.DOTALL)


def parse(data: bytes, kind: str, versions: Sequence[str]) -> tuple[Obj, list[str]]:
    """Parses a YAML file of the given kind; returns the object and messages about duplicate keys. Raises ValueError."""
    given, repeated = yaml_body.parse(data)
    if not isinstance(given, dict) or not given.get("kind"):
        raise ValueError("Object 'Kind' is missing")
    version = given.get("apiVersion") or ""
    if given["kind"] != kind or version not in versions:
        found = f"no kind {quote(str(given['kind']))} is registered for version {quote(str(version))}"
        raise ValueError(f"{found}: it must be {versions[0]}, Kind={kind}")
    return given, repeated


def declare(flags: FlagSet, schema: Path, reader: ModuleType | None = None) -> None:
    """Declares the --config flag.

    `reader.read` gets the configuration and the parsed `schema`, and may raise ValueError; its result is the flag's
    `content`. Without a reader, unknown fields only cause a warning, as in upstream's kubelet and kube-proxy.
    """

    def opened(name: str) -> ConfigFileValues:
        known: Obj = yaml_body.parse(schema.read_bytes())[0]
        try:
            given, problems = parse(Path(name).read_bytes(), known["kind"], [known["apiVersion"]])
            config = validate_config(given, known, unknown=problems if reader is None else None)
            if problems and reader is not None:
                raise ValueError(problems[0])
            found = ConfigFileValues()
            for field, value, field_schema in _fields(known, config):
                if "flag" not in field_schema:
                    is_default = value == field_schema.get("default", False) or (value in UNSET and value is not False)
                    problems += [] if is_default else [f"{field} has no effect here"]
                elif value not in UNSET or value is False or "zero" in field_schema:
                    found[field_schema["flag"]] = flags.value_of(
                        field_schema["flag"], _text(value, field_schema.get("join", "="))
                    )
            found.content = reader.read(config, known) if reader is not None else None
        except (OSError, ValueError, FlagError) as error:
            raise ValueError(f"{name}: {getattr(error, 'strerror', error)}") from None
        if problems:
            print(f"{flags.program}: --config: {name}: {'; '.join(problems)}", file=sys.stderr)
        return found

    about = "configuration file in upstream's format; flags take precedence"
    flags.add(Flag("config", "", about, "file", lambda name: name and opened(name)))


def validate_config(value: Obj, schema: Obj, place: str = "", unknown: list[str] | None = None) -> Obj:
    """Validates a configuration against a schema and returns it with defaults, without `apiVersion` and `kind`.

    Raises ValueError, starting with `prefix`. If `unknown` is given, unknown fields are appended to it instead.
    """
    from apimachinery.schema.nodes import DecodeReport
    from kinds.custom.version import CustomVersion

    findings, kind = DecodeReport(), CustomVersion("", "", {"name": ""}, lambda: {"type": "object", **schema}, "")
    value = kind.prune({name: one for name, one in value.items() if name not in ("apiVersion", "kind")}, findings)
    kind.default(value)
    errors = [str(one).removeprefix("<nil>: Invalid value: ") for one in kind.judge(value)]
    (errors if unknown is None else unknown).extend(findings.unknown)
    if errors:
        raise ValueError(place + errors[0])
    return value


def _fields(schema: Obj, value: Obj, place: str = "") -> Iterator[tuple[str, Any, Obj]]:
    """Yields (path, value, schema) for each field that is set, except `own` fields."""
    for name, field_schema in schema["properties"].items():
        if name in value and "properties" in field_schema:
            yield from _fields(field_schema, value[name], f"{place}{name}.")
        elif name in value and "own" not in field_schema:
            yield place + name, value[name], field_schema


def _text(value: Any, between: str) -> str:
    """Formats a configuration value as a flag value."""
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, dict) and "effect" in value:  # a taint
        return f"{value['key']}={value.get('value', '')}:{value['effect']}"
    if isinstance(value, dict) and "priority" in value:  # a period of a shutdown
        return f"{value['priority']}={value['shutdownGracePeriodSeconds']}"
    if isinstance(value, dict):
        return ",".join(f"{key}{between}{_text(one, between)}" for key, one in value.items())
    return ",".join(_text(one, between) for one in value) if isinstance(value, list) else str(value)


class StrictConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A part of a configuration file; unknown fields are an error."""


def decode(data: bytes, kind: str, versions: Sequence[str], shape: type[T], group: str = GROUP) -> T:
    """Strictly decodes a configuration file into `config_type`, a `StrictConfig` with `apiVersion` and `kind`.

    A version with a slash names its own API group instead of `group`. Raises ValueError.
    """
    named = [one if "/" in one else f"{group}/{one}" for one in versions]
    return _converted(*parse(data, kind, named), shape)


def decode_part(data: bytes, name: str, shape: type[T]) -> T:
    """Decodes one top-level field of a legacy configuration file without `kind`. Raises ValueError."""
    given, repeated = yaml_body.parse(data)
    if not isinstance(given, dict) or name not in given:
        raise ValueError(f"{name} is missing")
    return _converted(given[name], repeated, shape)


def _converted(given: Any, repeated: Sequence[str], shape: type[T]) -> T:
    if repeated:
        raise ValueError(f"strict decoding error: yaml: unmarshal errors: {', '.join(repeated)}")
    try:
        return msgspec.convert(without_nulls(given), shape)
    except msgspec.ValidationError as error:
        raise ValueError(_explain(str(error))) from None


def _explain(text: str) -> str:
    if match := _UNKNOWN.match(text):
        place = f"{match['place']}.{match['field']}" if match["place"] else match["field"]
        return f"strict decoding error: unknown field {quote(place)}"
    match = _PLACE.search(text)
    return f"{match[1]}: {text[: match.start()]}" if match else text


def without_nulls(value: Any) -> Any:
    """Returns the value with all null fields removed, recursively: null counts as absent."""
    if isinstance(value, dict):
        return {key: without_nulls(one) for key, one in value.items() if one is not None}
    return [without_nulls(one) for one in value] if isinstance(value, list) else value
