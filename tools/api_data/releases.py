"""Generates the data with which the apiserver emulates older releases; see `apimachinery/features.py`."""

import json
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

#: Fields whose Go types have no `+featureGate` marker, or that the newest release has removed.
_UNMARKED_FIELDS = {
    "DeploymentReplicaSetTerminatingReplicas": (
        "apps.v1.DeploymentStatus.terminatingReplicas",
        "apps.v1.ReplicaSetStatus.terminatingReplicas",
    ),
    "DRANodeAllocatableResources": ("resource.v1.Device.nodeAllocatableResourceMappings",),
    "GenericWorkload": ("core.v1.PodSpec.workloadRef",),
    "JobManagedBy": ("batch.v1.JobSpec.managedBy",),
    "PodCertificateRequest": ("core.v1.VolumeProjection.podCertificate",),
    "UserNamespacesSupport": ("core.v1.PodSpec.hostUsers",),
}
#: Upstream does not simply drop the fields that have these markers.
_IGNORED_MARKERS = ("ContainerStopSignals", "CrossNamespaceVolumeDataSource")


def _minor(release: str) -> int:
    return int(release.partition(".")[2])


def older_releases(release: str) -> list[str]:
    return [f"1.{_minor(release) - age}" for age in (3, 2, 1)]


def _stable_kinds(directory: Path, release: str) -> set[str]:
    kinds = set()
    for schema in json.loads((directory / f"v{release}.0.json").read_text())["$defs"].values():
        properties = schema.get("properties", {})
        for gvk in schema.get("x-kubernetes-group-version-kind", ()):
            if re.fullmatch(r"v\d+", gvk["version"]) and "metadata" in properties and "items" not in properties:
                kinds.add(f"{gvk['group']}/{gvk['version']} {gvk['kind']}".lstrip("/"))
    return kinds


def _gates(release: str, feature_list: list[Any], previous: dict[str, list[str]]) -> dict[str, list[str]]:
    """Groups a release's gates by their spec. Those that the list lacks, as client-go's or removed ones, stay."""
    specs = {name: spec for spec, names in previous.items() for name in names}
    for feature in feature_list:
        for spec in feature["versionedSpecs"]:
            if _minor(spec["version"]) <= _minor(release):
                state = "on" if spec["default"] else "off"
                lock = " locked" if spec["lockToDefault"] else ""
                specs[feature["name"]] = f"{spec['preRelease'].lower()} {state}{lock}"
    return {spec: sorted(name for name in specs if specs[name] == spec) for spec in sorted(set(specs.values()))}


def write(directory: Path, release: str, feature_list: list[Any], marked: Iterable[tuple[str, str]]) -> None:
    """Updates `releases.json` and `gated_fields.json` in `directory`, which must hold the schemas of all releases.

    `feature_list` is the parsed `versioned_feature_list.yaml`. `marked` has (gate, full field name) pairs.
    """
    previous = json.loads((directory / "releases.json").read_text())
    releases = {}
    gates: dict[str, list[str]] = {}
    for older in older_releases(release):
        gates = _gates(older, feature_list, previous[older]["gates"] if older in previous else gates)
        newer_kinds = _stable_kinds(directory, release) - _stable_kinds(directory, older)
        releases[older] = {"newerKinds": sorted(newer_kinds), "gates": gates}
    (directory / "releases.json").write_text(json.dumps(releases, indent=1) + "\n")

    target = directory / "gated_fields.json"
    known = {feature["name"] for feature in feature_list}.difference(_IGNORED_MARKERS)
    pairs = {(gate, field) for gate, fields in json.loads(target.read_text()).items() for field in fields}
    pairs |= {(gate, f"io.k8s.api.{field}") for gate, fields in _UNMARKED_FIELDS.items() for field in fields}
    fields_by_gate: dict[str, list[str]] = {}
    for gate, field in sorted(pairs.union(marked)):
        if gate in known:
            fields_by_gate.setdefault(gate, []).append(field)
    target.write_text(json.dumps(fields_by_gate, indent=1) + "\n")
