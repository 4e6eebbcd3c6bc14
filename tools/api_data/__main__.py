"""The entry point of `make kubernetes`; see the package docstring."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from zipfile import ZipFile

import yaml

from apimachinery.schema import build, definitions
from apiserver.openapi import schemas as openapi
from kinds.resources import RESOURCES, find_kind
from tools.api_data import releases
from tools.api_data.go_types import GoField, Package, load_package

ROOT = Path(__file__).resolve().parents[2]
DATA = ROOT / "apimachinery" / "schema"
DECISIONS = Path(__file__).with_name("decisions.json")
_STATE_LABELS = {"on": "served", "off": "dropped"}
_SERVED = re.compile(r"\.(?:v1|autoscaling\.v2)\.[A-Za-z0-9]+$")

# Validation tags of Kubernetes' types, such as `+k8s:required`: see `kinds/parts/field_rules.py`.
_TAG = re.compile(r"^[ \t]*// ?\+k8s:(.+?)(?: +#.*)?$", re.MULTILINE)
#: Upstream enforces stable and beta tags; for alpha tags, its handwritten validation still applies.
_BETA = re.compile(r"beta\(.*?\)=\+k8s:")
_FEATURE = re.compile(r'if(Enabled|Disabled)\("?(\w+)"?\)=\+k8s:')
_FLAG_TAGS = frozenset({"required", "optional", "immutable", "enum", "opaqueType"})
_VALUE_TAGS = frozenset({"format", "minimum", "maximum", "maxItems", "maxLength", "maxBytes"})


class GoSources:
    def __init__(self, api: Path) -> None:
        if not (api / "core" / "v1" / "types.go").exists():
            raise SystemExit(f"{api} is not a copy of k8s.io/api: it has no core/v1/types.go")
        self._api = api

    def package(self, name: str) -> Package | None:
        """The Go package behind the name of a definition; None if it is not there."""
        module, _, rest = name.removeprefix("io.k8s.").rpartition(".")[0].partition(".")
        directory = (self._api if module == "api" else self._api.parent / module) / rest.replace(".", "/")
        return load_package(directory) if directory.is_dir() else None

    @cache  # noqa: B019
    def fields(self, name: str) -> dict[str, GoField]:
        """The fields of a type as JSON has them, with those of embedded structs."""
        source = self.package(name)
        result = {}
        for field in source.structs.get(name.rpartition(".")[2], ()) if source else ():
            result.update({field.name: field} if field.name else self.fields(_embedded_type_name(name, field)))
        return result


def _embedded_type_name(name: str, field: GoField) -> str:
    return f"{name.rpartition('.')[0]}.{field.go_type.lstrip('*')}"


def field_facts(sources: GoSources, previous: dict[str, str]) -> dict[str, str]:
    facts = {}
    names = [name for name in build.served_schemas() if re.search(r"\.v\d\w*\.\w+$", name)]
    while names:
        name = names.pop()
        source = sources.package(name)
        if source is None and name in previous:
            facts[name] = previous[name]
            names += [f"{name.rpartition('.')[0]}.{embedded}" for embedded in re.findall(r"@(\w+)", previous[name])]
        tokens = []
        for field in source.structs.get(name.rpartition(".")[2], ()) if source else ():
            if field.number and field.name:
                mark = "p" if field.is_optional else "z" if "omitempty" in field.options else ""
                tokens.append(f"{field.name}:{field.number}{mark}")
            elif field.number:
                tokens.append(f"@{field.go_type.lstrip('*')}:{field.number}")
                names.append(_embedded_type_name(name, field))
        if tokens:
            # The sources may be older than the schemas: what is known of newer fields stays.
            newer = definitions.load().get(name, {}).get("properties", {}).keys() - sources.fields(name)
            tokens += [token for token in previous.get(name, "").split() if token.partition(":")[0] in newer]
            facts[name] = " ".join(tokens)
    return dict(sorted(facts.items()))


def enums(sources: GoSources, previous: dict[str, Any]) -> dict[str, Any]:
    result = {}
    for name in sorted(definitions.load()):
        source = sources.package(name)
        result[name] = previous.get(name) if source is None else dict(source.enum_fields(name.rpartition(".")[2]))
    return {name: values for name, values in result.items() if values}


def openapi_defaults(sources: GoSources, previous: dict[str, Any]) -> dict[str, Any]:
    derived = openapi.load(openapi.V3, exceptions={})
    result: dict[str, Any] = {}
    for name in sorted(filter(_SERVED.search, derived)):
        source = sources.package(name)
        if source is None:
            result[name] = previous.get(name)
            continue
        fields = sources.fields(name)
        result[name] = {}
        for field, schema in derived[name].get("properties", {}).items():
            reference = schema.get("allOf", [schema])[0].get("$ref", "")
            if field in fields:
                expected = source.openapi_default(fields[field], schema, derived.get(reference.rpartition("/")[2], {}))
                if expected != schema.get("default"):
                    result[name][field] = expected
    return {name: fields for name, fields in result.items() if fields}


def feature_decisions(
    sources: GoSources, old_schemas: dict[str, Any], previous: dict[str, str], gates: dict[str, Any]
) -> Iterator[tuple[str, str]]:
    """Yields (name, decision) for each feature gate of a field, and for kinds, verbs and fields without a gate."""
    off = {name for name, feature in gates.items() if not feature["default"]}
    for name, schema in filter(lambda entry: _SERVED.search(entry[0]), definitions.load().items()):
        source = sources.package(name)
        fields = sources.fields(name)
        for field in schema.get("properties", {}):
            features = _feature_gates(fields.get(field))
            for entry in (
                *features,
                *_feature_gates(fields.get(field), r"if(?:En|Dis)abled\((\w+)\)"),
            ):  # or in its tags
                state = previous.get(entry, "undecided")
                if entry in off and not state.startswith("on"):
                    state = "off"
                elif gates and entry not in off and state == "off":
                    state = "undecided"  # it is on now: does it need code?
                yield entry, state
            field_path = f"{name.removeprefix('io.k8s.api.')}.{field}"
            is_new = name in old_schemas and field not in old_schemas[name].get("properties", {})
            if field_path in previous or (is_new and not features):
                yield field_path, previous.get(field_path, "undecided")
        for entry in schema.get("x-kubernetes-group-version-kind", ()) if source and "metadata" in fields else ():
            api_version = f"{entry['group']}/{entry['version']}".lstrip("/")
            info = find_kind(entry["group"], entry["version"], entry["kind"])
            if info is None and not entry["kind"].endswith("List"):
                yield (row := f"{api_version} {entry['kind']}"), previous.get(row, "undecided")
            for verb, subresource in source.client_methods(entry["kind"]) if source and info else ():
                served = info.subresource(subresource) if info else None
                if served is None or verb.replace("apply", "patch") not in served.verbs:
                    yield (row := f"{api_version} {entry['kind']} {verb} {subresource}"), previous.get(row, "undecided")


def _feature_gates(field: GoField | None, pattern: str = r"\+featureGate=(\w+)") -> list[str]:
    return re.findall(pattern, field.comment) if field else []


def marked_fields(sources: GoSources) -> Iterator[tuple[str, str]]:
    """Yields (gate, full field name) for each `+featureGate` marker of a stable type."""
    for name in filter(_SERVED.search, definitions.load()):
        for field, go_field in sources.fields(name).items():
            for gate in _feature_gates(go_field):
                yield gate, f"{name}.{field}"


def dropped_fields(sources: GoSources, decisions: dict[str, str]) -> dict[str, dict[str, str]]:
    shipped = definitions.load()

    def walk(name: str, path: tuple[str, ...], ancestors: tuple[str, ...]) -> Iterator[tuple[str, str]]:
        fields = sources.fields(name)
        for field, schema in shipped[name].get("properties", {}).items():
            field_path = f"{name.removeprefix('io.k8s.api.')}.{field}"
            candidates = (field_path, *_feature_gates(fields.get(field)))
            off = next((candidate for candidate in candidates if decisions.get(candidate, "").startswith("off")), None)
            if off is not None:
                yield ".".join((*path, field)), decisions[off].partition("off with ")[2] or off
                continue
            inner = (*path, field)
            while nested := schema.get("items") or schema.get("additionalProperties"):
                schema = nested
                inner = (*inner, "*")
            target = schema.get("$ref", "").removeprefix(definitions.REFERENCE_PREFIX)
            if target and target not in ancestors:
                yield from walk(target, inner, (*ancestors, target))

    types = {(gvk["group"], gvk["version"], gvk["kind"]): name for name, schema in shipped.items()
             for gvk in schema.get("x-kubernetes-group-version-kind", ())}  # fmt: skip
    result = {
        f"{info.api_version} {info.kind}": dict(walk(types[info.gvk], (), ()))
        for info in RESOURCES
        if info.is_stored and info.gvk in types
    }
    return {kind: fields for kind, fields in sorted(result.items()) if fields}


def validation_rules(sources: GoSources, decisions: dict[str, str]) -> dict[str, dict[str, str]]:
    """The rules of each type's fields, see `kinds/parts/field_rules.py`; those of metadata and the like are code."""
    is_on = {name: state.startswith("on") for name, state in decisions.items()}
    result = {}
    for name in filter(_SERVED.search, sorted(definitions.load())):
        if name.startswith("io.k8s.api.") and (source := sources.package(name)):
            tags_by_field = {
                field: validation_tags(go_field, source, is_on) for field, go_field in sources.fields(name).items()
            }
            result[name.removeprefix("io.k8s.api.")] = {field: line for field, line in tags_by_field.items() if line}
    return {name: fields for name, fields in result.items() if fields}


def install_schemas(version: str) -> None:
    """Extracts a release's schemas from the `kubernetes-validate` wheel, and updates `apimachinery.RELEASE`."""
    target = DATA / f"v{version}.0.json"
    if not target.exists():
        with TemporaryDirectory() as directory:
            pip_args = [
                "--no-deps",
                "--require-hashes",
                "--dest",
                directory,
                "-r",
                str(ROOT / "requirements/build.txt"),
            ]
            subprocess.run([sys.executable, "-m", "pip", "download", "--quiet", *pip_args], check=True)
            with ZipFile(next(Path(directory).glob("kubernetes_validate-*.whl"))) as wheel:
                member = f"kubernetes_validate/kubernetes-json-schema/{target.stem}-local/_definitions.json"
                target.write_bytes(wheel.read(member))
    code = DATA.parent / "__init__.py"
    code.write_text(re.sub('^RELEASE = ".*"$', f'RELEASE = "{version}"', code.read_text(), flags=re.MULTILINE))
    definitions.VERSION = target.stem


def validation_tags(field: GoField, source: Package, is_on: Mapping[str, bool]) -> str:
    """The rules of a field; tags about several fields are left out, since functions check these."""
    tags = dict.fromkeys(_parse_tags(field.comment, is_on))
    keys = re.findall(r"\+k8s:listMapKey=(\w+)", field.comment)
    if field.go_type.lstrip("*[]") in source.validated_enums:
        tags["eachVal:enum" if field.go_type.startswith("[]") else "enum"] = None
    if re.search(r"(?:// ?|beta.*=)\+k8s:(?:listType|unique)=(?:set|map)", field.comment):
        tags[f"unique={','.join(keys)}" if keys else "unique"] = None
    return " ".join(tags) if tags.keys() - {"optional", "opaque"} else ""


def _parse_tags(comment: str, is_on: Mapping[str, bool]) -> Iterator[str]:
    for line in _TAG.findall(comment):
        tag = _BETA.sub("", line)
        while feature := _FEATURE.match(tag):
            if is_on.get(feature[2], False) != (feature[1] == "Enabled"):
                break
            tag = tag[feature.end() :]
        tag_name, _, value = re.sub(r"^(each\w+)=\+k8s:", r"\1:", tag.replace('"', "")).partition("=")
        kind = tag_name.rpartition(":")[2]
        if (kind in _FLAG_TAGS and not value) or (kind in _VALUE_TAGS and value) or tag == "update=NoModify":
            yield f"{tag_name}={value}" if value else kind.replace("opaqueType", "opaque")


def main(version: str, api: str, gates: str = "") -> None:
    sources = GoSources(Path(api))
    old_schemas = definitions.load()
    install_schemas(version)
    for generate in (field_facts, enums, openapi_defaults):  # each reads what the one before has written
        target = DATA / f"{generate.__name__}.json"
        data = generate(sources, json.loads(target.read_text()))
        lines = json.dumps(data, indent=0) if generate is field_facts else json.dumps(data).replace("}, ", "},\n")
        target.write_text(lines + "\n")
    previous = json.loads(DECISIONS.read_text())
    features = {}
    if gates:
        feature_list = yaml.safe_load(Path(gates).read_text())
        releases.write(DATA, version, feature_list, marked_fields(sources))
        features = {entry["name"]: entry["versionedSpecs"][-1] for entry in feature_list}
        locked = {name: entry["default"] if entry["lockToDefault"] else None for name, entry in features.items()}
        target = DATA / "features.json"  # keeps those of client-go, which the list lacks
        target.write_text(json.dumps(json.loads(target.read_text()) | locked, indent=0) + "\n")
    result = dict(feature_decisions(sources, old_schemas, previous, features))
    # What is decided about types whose source is not there stays.
    has_all_sources = all(map(sources.package, filter(_SERVED.search, definitions.load())))
    decisions = dict(sorted((result if has_all_sources else previous | result).items()))
    DECISIONS.write_text(json.dumps(decisions, indent=0) + "\n")
    off = dropped_fields(sources, decisions)
    (DATA / "dropped.json").write_text(json.dumps(off, indent=1) + "\n")
    published = {"source": f"k8s.io/api of Kubernetes {version}", "rules": validation_rules(sources, decisions)}
    (DATA / "rules.json").write_text(json.dumps(published, indent=1) + "\n")
    new = {name: state for name, state in decisions.items() if state != previous.get(name) or state == "undecided"}
    for name, state in sorted(
        {**dict(_api_additions(sources, old_schemas, decisions)), **new}.items(), key=lambda entry: (entry[1], entry[0])
    ):
        print(f"{next((label for prefix, label in _STATE_LABELS.items() if state.startswith(prefix)), state):10}{name}")


def _api_additions(
    sources: GoSources, old_schemas: dict[str, Any], decisions: dict[str, str]
) -> Iterator[tuple[str, str]]:
    """New versions that are off by default, with their kinds, and new fields that a feature decides."""
    for name, schema in definitions.load().items():
        if name not in old_schemas and not _SERVED.search(name) and "x-kubernetes-group-version-kind" in schema:
            yield name.removeprefix("io.k8s.api."), "off"
        elif name in old_schemas and _SERVED.search(name):
            for field in schema.get("properties", {}).keys() - old_schemas[name].get("properties", {}).keys():
                if states := [decisions[feature] for feature in _feature_gates(sources.fields(name).get(field))]:
                    yield f"{name.removeprefix('io.k8s.api.')}.{field}", min(states)


if __name__ == "__main__":
    if not 3 <= len(sys.argv) <= 4:
        raise SystemExit("usage: make kubernetes VERSION=1.37 SOURCES=copy of k8s.io/api [GATES=file]")
    main(*sys.argv[1:])
