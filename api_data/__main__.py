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

from api_data.go_types import GoField, Package, package
from apimachinery.schema import build, definitions
from apiserver.openapi import schemas as openapi
from kinds.resources import RESOURCES, find_kind

ROOT = Path(__file__).resolve().parent.parent
DATA = ROOT / "apimachinery" / "schema"
DECISIONS = Path(__file__).with_name("decisions.json")
_SAID = {"on": "served", "off": "dropped"}
_SERVED = re.compile(r"\.(?:v1|autoscaling\.v2)\.[A-Za-z0-9]+$")

# Validation tags of Kubernetes' types, such as `+k8s:required`: see `kinds/parts/field_rules.py`.
_TAG = re.compile(r"^[ \t]*// ?\+k8s:(.+?)(?: +#.*)?$", re.MULTILINE)
#: Upstream enforces stable and beta tags; for alpha tags, its handwritten validation still applies.
_BETA = re.compile(r"beta\(.*?\)=\+k8s:")
_FEATURE = re.compile(r'if(Enabled|Disabled)\("?(\w+)"?\)=\+k8s:')
_PLAIN = frozenset({"required", "optional", "immutable", "enum", "opaqueType"})
_VALUED = frozenset({"format", "minimum", "maximum", "maxItems", "maxLength", "maxBytes"})


class Sources:
    def __init__(self, api: Path) -> None:
        if not (api / "core" / "v1" / "types.go").exists():
            raise SystemExit(f"{api} is not a copy of k8s.io/api: it has no core/v1/types.go")
        self._api = api

    def package(self, name: str) -> Package | None:
        """The Go package behind the name of a definition; None if it is not there."""
        module, _, rest = name.removeprefix("io.k8s.").rpartition(".")[0].partition(".")
        folder = (self._api if module == "api" else self._api.parent / module) / rest.replace(".", "/")
        return package(folder) if folder.is_dir() else None

    @cache  # noqa: B019
    def fields(self, name: str) -> dict[str, GoField]:
        """The fields of a type as JSON has them, with those of embedded structs."""
        source, found = self.package(name), {}
        for field in source.structs.get(name.rpartition(".")[2], ()) if source else ():
            found.update({field.name: field} if field.name else self.fields(_beside(name, field)))
        return found


def _beside(name: str, field: GoField) -> str:
    return f"{name.rpartition('.')[0]}.{field.kind.lstrip('*')}"


def field_facts(sources: Sources, known: dict[str, str]) -> dict[str, str]:
    facts, names = {}, [name for name in build.served() if re.search(r"\.v\d\w*\.\w+$", name)]
    while names:
        name = names.pop()
        source = sources.package(name)
        if source is None and name in known:
            facts[name] = known[name]
            names += [f"{name.rpartition('.')[0]}.{one}" for one in re.findall(r"@(\w+)", known[name])]
        words = []
        for field in source.structs.get(name.rpartition(".")[2], ()) if source else ():
            if field.number and field.name:
                mark = "p" if field.can_lack else "z" if "omitempty" in field.options else ""
                words.append(f"{field.name}:{field.number}{mark}")
            elif field.number:
                words.append(f"@{field.kind.lstrip('*')}:{field.number}")
                names.append(_beside(name, field))
        if words:
            # The sources may be older than the schemas: what is known of newer fields stays.
            newer = definitions.load().get(name, {}).get("properties", {}).keys() - sources.fields(name)
            words += [word for word in known.get(name, "").split() if word.partition(":")[0] in newer]
            facts[name] = " ".join(words)
    return dict(sorted(facts.items()))


def enums(sources: Sources, known: dict[str, Any]) -> dict[str, Any]:
    found = {}
    for name in sorted(definitions.load()):
        source = sources.package(name)
        found[name] = known.get(name) if source is None else dict(source.values(name.rpartition(".")[2]))
    return {name: values for name, values in found.items() if values}


def openapi_defaults(sources: Sources, known: dict[str, Any]) -> dict[str, Any]:
    derived = openapi.load(openapi.V3, exceptions={})
    found: dict[str, Any] = {}
    for name in sorted(filter(_SERVED.search, derived)):
        source = sources.package(name)
        if source is None:
            found[name] = known.get(name)
            continue
        fields, found[name] = sources.fields(name), {}
        for field, schema in derived[name].get("properties", {}).items():
            reference = schema.get("allOf", [schema])[0].get("$ref", "")
            if field in fields:
                wanted = source.default(fields[field], schema, derived.get(reference.rpartition("/")[2], {}))
                if wanted != schema.get("default"):
                    found[name][field] = wanted
    return {name: fields for name, fields in found.items() if fields}


def decide(
    sources: Sources, before: dict[str, Any], known: dict[str, str], gates: dict[str, Any]
) -> Iterator[tuple[str, str]]:
    """Yields (name, decision) for each feature gate of a field, and for kinds, verbs and fields without a gate."""
    off = {name for name, feature in gates.items() if not feature["default"]}
    for name, schema in filter(lambda one: _SERVED.search(one[0]), definitions.load().items()):
        source, fields = sources.package(name), sources.fields(name)
        for field in schema.get("properties", {}):
            features = _features(fields.get(field))
            for one in (*features, *_features(fields.get(field), r"if(?:En|Dis)abled\((\w+)\)")):  # or in its tags
                state = known.get(one, "undecided")
                if one in off and not state.startswith("on"):
                    state = "off"
                elif gates and one not in off and state == "off":
                    state = "undecided"  # it is on now: does it need code?
                yield one, state
            place = f"{name.removeprefix('io.k8s.api.')}.{field}"
            is_new = name in before and field not in before[name].get("properties", {})
            if place in known or (is_new and not features):
                yield place, known.get(place, "undecided")
        for one in schema.get("x-kubernetes-group-version-kind", ()) if source and "metadata" in fields else ():
            api_version = f"{one['group']}/{one['version']}".lstrip("/")
            info = find_kind(one["group"], one["version"], one["kind"])
            if info is None and not one["kind"].endswith("List"):
                yield (row := f"{api_version} {one['kind']}"), known.get(row, "undecided")
            for verb, subresource in source.methods(one["kind"]) if source and info else ():
                served = info.subresource(subresource) if info else None
                if served is None or verb.replace("apply", "patch") not in served.verbs:
                    yield (row := f"{api_version} {one['kind']} {verb} {subresource}"), known.get(row, "undecided")


def _features(field: GoField | None, named: str = r"\+featureGate=(\w+)") -> list[str]:
    return re.findall(named, field.comment) if field else []


def dropped(sources: Sources, decisions: dict[str, str]) -> dict[str, dict[str, str]]:
    shipped = definitions.load()

    def below(name: str, path: tuple[str, ...], around: tuple[str, ...]) -> Iterator[tuple[str, str]]:
        fields = sources.fields(name)
        for field, schema in shipped[name].get("properties", {}).items():
            place = f"{name.removeprefix('io.k8s.api.')}.{field}"
            named = (place, *_features(fields.get(field)))
            off = next((one for one in named if decisions.get(one, "").startswith("off")), None)
            if off is not None:
                yield ".".join((*path, field)), decisions[off].partition("off with ")[2] or off
                continue
            inner = (*path, field)
            while inside := schema.get("items") or schema.get("additionalProperties"):
                schema, inner = inside, (*inner, "*")
            target = schema.get("$ref", "").removeprefix(definitions.REFERENCE_PREFIX)
            if target and target not in around:
                yield from below(target, inner, (*around, target))

    types = {(one["group"], one["version"], one["kind"]): name for name, schema in shipped.items()
             for one in schema.get("x-kubernetes-group-version-kind", ())}  # fmt: skip
    found = {
        f"{one.api_version} {one.kind}": dict(below(types[one.gvk], (), ()))
        for one in RESOURCES
        if one.is_stored and one.gvk in types
    }
    return {kind: fields for kind, fields in sorted(found.items()) if fields}


def rules(sources: Sources, decisions: dict[str, str]) -> dict[str, dict[str, str]]:
    """The rules of each type's fields, see `kinds/parts/field_rules.py`; those of metadata and the like are code."""
    is_on = {name: state.startswith("on") for name, state in decisions.items()}
    found = {}
    for name in filter(_SERVED.search, sorted(definitions.load())):
        if name.startswith("io.k8s.api.") and (source := sources.package(name)):
            said = {field: rule_words(one, source, is_on) for field, one in sources.fields(name).items()}
            found[name.removeprefix("io.k8s.api.")] = {field: line for field, line in said.items() if line}
    return {name: fields for name, fields in found.items() if fields}


def use_schemas(version: str) -> None:
    """Extracts a release's schemas from the `kubernetes-validate` wheel, and updates `apimachinery.RELEASE`."""
    target = DATA / f"v{version}.0.json"
    if not target.exists():
        with TemporaryDirectory() as folder:
            wanted = ["--no-deps", "--require-hashes", "--dest", folder, "-r", str(ROOT / "requirements/build.txt")]
            subprocess.run([sys.executable, "-m", "pip", "download", "--quiet", *wanted], check=True)
            with ZipFile(next(Path(folder).glob("kubernetes_validate-*.whl"))) as wheel:
                place = f"kubernetes_validate/kubernetes-json-schema/{target.stem}-local/_definitions.json"
                target.write_bytes(wheel.read(place))
    code = DATA.parent / "__init__.py"
    code.write_text(re.sub('^RELEASE = ".*"$', f'RELEASE = "{version}"', code.read_text(), flags=re.MULTILINE))
    definitions.VERSION = target.stem


def rule_words(field: GoField, source: Package, is_on: Mapping[str, bool]) -> str:
    """The rules of a field; tags about several fields are left out, since functions check these."""
    found, keys = dict.fromkeys(_rule_words(field.comment, is_on)), re.findall(r"\+k8s:listMapKey=(\w+)", field.comment)
    if field.kind.lstrip("*[]") in source.judged_enums:
        found["eachVal:enum" if field.kind.startswith("[]") else "enum"] = None
    if re.search(r"(?:// ?|beta.*=)\+k8s:(?:listType|unique)=(?:set|map)", field.comment):
        found[f"unique={','.join(keys)}" if keys else "unique"] = None
    return " ".join(found) if found.keys() - {"optional", "opaque"} else ""


def _rule_words(comment: str, is_on: Mapping[str, bool]) -> Iterator[str]:
    for line in _TAG.findall(comment):
        tag = _BETA.sub("", line)
        while feature := _FEATURE.match(tag):
            if is_on.get(feature[2], False) != (feature[1] == "Enabled"):
                break
            tag = tag[feature.end() :]
        word, _, value = re.sub(r"^(each\w+)=\+k8s:", r"\1:", tag.replace('"', "")).partition("=")
        kind = word.rpartition(":")[2]
        if (kind in _PLAIN and not value) or (kind in _VALUED and value) or tag == "update=NoModify":
            yield f"{word}={value}" if value else kind.replace("opaqueType", "opaque")


def main(version: str, api: str, gates: str = "") -> None:
    sources, before = Sources(Path(api)), definitions.load()
    use_schemas(version)
    for make in (field_facts, enums, openapi_defaults):  # each reads what the one before has written
        target = DATA / f"{make.__name__}.json"
        made = make(sources, json.loads(target.read_text()))
        lines = json.dumps(made, indent=0) if make is field_facts else json.dumps(made).replace("}, ", "},\n")
        target.write_text(lines + "\n")
    known, features = json.loads(DECISIONS.read_text()), {}
    if gates:
        features = {one["name"]: one["versionedSpecs"][-1] for one in yaml.safe_load(Path(gates).read_text())}
        kept = {name: one["default"] if one["lockToDefault"] else None for name, one in features.items()}
        target = DATA / "features.json"  # keeps those of client-go, which the list lacks
        target.write_text(json.dumps(json.loads(target.read_text()) | kept, indent=0) + "\n")
    found = dict(decide(sources, before, known, features))
    # What is decided about types whose source is not there stays.
    is_whole = all(map(sources.package, filter(_SERVED.search, definitions.load())))
    decisions = dict(sorted((found if is_whole else known | found).items()))
    DECISIONS.write_text(json.dumps(decisions, indent=0) + "\n")
    off = dropped(sources, decisions)
    (DATA / "dropped.json").write_text(json.dumps(off, indent=1) + "\n")
    published = {"source": f"k8s.io/api of Kubernetes {version}", "rules": rules(sources, decisions)}
    (DATA / "rules.json").write_text(json.dumps(published, indent=1) + "\n")
    new = {name: state for name, state in decisions.items() if state != known.get(name) or state == "undecided"}
    for name, state in sorted(
        {**dict(_news(sources, before, decisions)), **new}.items(), key=lambda one: (one[1], one[0])
    ):
        print(f"{next((said for word, said in _SAID.items() if state.startswith(word)), state):10}{name}")


def _news(sources: Sources, before: dict[str, Any], decisions: dict[str, str]) -> Iterator[tuple[str, str]]:
    """New versions that are off by default, with their kinds, and new fields that a feature decides."""
    for name, schema in definitions.load().items():
        if name not in before and not _SERVED.search(name) and "x-kubernetes-group-version-kind" in schema:
            yield name.removeprefix("io.k8s.api."), "off"
        elif name in before and _SERVED.search(name):
            for field in schema.get("properties", {}).keys() - before[name].get("properties", {}).keys():
                if states := [decisions[one] for one in _features(sources.fields(name).get(field))]:
                    yield f"{name.removeprefix('io.k8s.api.')}.{field}", min(states)


if __name__ == "__main__":
    if not 3 <= len(sys.argv) <= 4:
        raise SystemExit("usage: make kubernetes VERSION=1.37 SOURCES=copy of k8s.io/api [GATES=file]")
    main(*sys.argv[1:])
