"""Which built-in resources are served: --runtime-config switches alpha and beta versions on, and any version off.

An alpha or beta version is another form of the objects of the most stable one, with all its rules. Of kinds without a
stable version only the type is known: no field is filled in, and whatever fits the type is accepted.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from apimachinery import features
from apimachinery.gvk import version_rank
from apimachinery.kind import Kind
from apimachinery.resources import STORAGE_ROOT, VERB_SETS, ResourceInfo, SubresourceInfo
from apimachinery.schema import types
from kinds.resources import RESOURCES

_STAGES = ("alpha", "beta")
#: Kinds without a stable version and without namespaces: upstream's types say `+genclient:nonNamespaced`.
_CLUSTER_SCOPED = ("ResourcePoolStatusRequest", "StorageVersion")


def served_resources(runtime_config: Mapping[str, bool]) -> tuple[ResourceInfo, ...]:
    """Returns the built-in resources that the emulated release serves with this --runtime-config."""
    newer = features.newer_kinds()
    stable = tuple(info for info in RESOURCES if f"{info.api_version} {info.kind}" not in newer)
    if not runtime_config:
        return stable
    settings = {name.removeprefix("api/"): is_on for name, is_on in runtime_config.items()}

    return tuple(
        info
        for by_default, resources in ((True, stable), (False, _prerelease_resources()))
        for info in resources
        if next((settings[name] for name in runtime_config_keys(info) if name in settings), by_default)
    )


def runtime_config_keys(info: ResourceInfo) -> tuple[str, ...]:
    """Returns the --runtime-config keys that match a resource, without `api/`, highest precedence first."""
    stage = next((name for name in _STAGES if name in info.version), "ga")
    return f"{info.api_version}/{info.plural}", info.api_version, stage, "all"


def _prerelease_resources() -> Iterator[ResourceInfo]:
    """The alpha and beta versions of all kinds."""
    by_kind = {(entry.group, entry.kind): entry for entry in reversed(RESOURCES)}
    for gvk, node in sorted(types().by_kind.items(), key=lambda entry: version_rank(entry[0].version)):
        is_unstable = any(stage in gvk.version for stage in _STAGES)
        if not is_unstable or "metadata" not in node.fields or "items" in node.fields:
            continue
        if stable := by_kind.get((gvk.group, gvk.kind)):
            subresources = tuple(replace(entry, version=gvk.version) for entry in stable.subresources)
            yield replace(stable, version=gvk.version, subresources=subresources, stable=stable)
            continue
        plural = f"{gvk.kind.lower()}s"
        has_status = "status" in node.fields
        info = by_kind[gvk.group, gvk.kind] = ResourceInfo(
            *gvk,
            plural=plural,
            namespaced=gvk.kind not in _CLUSTER_SCOPED,
            subresources=(SubresourceInfo("status", gvk.kind, *gvk[:2], VERB_SETS["status"]),) if has_status else (),
            etcd_prefix=f"{STORAGE_ROOT}/{gvk.group}/{plural}",
            strategy=Kind(initial_status={} if has_status else None),
        )
        yield info
