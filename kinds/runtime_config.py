"""Which built-in resources are served: --runtime-config switches alpha and beta versions on, and any version off.

An alpha or beta version is another form of the objects of the most stable one, with all its rules. Of kinds without a
stable version only the type is known: no field is filled in, and whatever fits the type is accepted.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from apimachinery.gvk import version_rank
from apimachinery.kind import Kind
from apimachinery.resources import STORAGE_ROOT, VERB_SETS, ResourceInfo, SubresourceInfo
from apimachinery.schema import types
from kinds.resources import RESOURCES

_STAGES = ("alpha", "beta")
#: Kinds without a stable version and without namespaces: upstream's types say `+genclient:nonNamespaced`.
_CLUSTER_WIDE = ("ResourcePoolStatusRequest", "StorageVersion")


def served(switches: Mapping[str, bool]) -> tuple[ResourceInfo, ...]:
    """Returns the built-in resources that are served with this --runtime-config."""
    if not switches:
        return RESOURCES
    settings = {name.removeprefix("api/"): is_on for name, is_on in switches.items()}

    return tuple(
        info
        for by_default, listed in ((True, RESOURCES), (False, _unstable()))
        for info in listed
        if next((settings[name] for name in names(info) if name in settings), by_default)
    )


def names(info: ResourceInfo) -> tuple[str, ...]:
    """Returns the --runtime-config keys that match a resource, without `api/`, highest precedence first."""
    stage = next((one for one in _STAGES if one in info.version), "ga")
    return f"{info.api_version}/{info.plural}", info.api_version, stage, "all"


def _unstable() -> Iterator[ResourceInfo]:
    """The alpha and beta versions of all kinds."""
    found = {(one.group, one.kind): one for one in reversed(RESOURCES)}
    for gvk, node in sorted(types().by_kind.items(), key=lambda one: version_rank(one[0].version)):
        is_unstable = any(stage in gvk.version for stage in _STAGES)
        if not is_unstable or "metadata" not in node.fields or "items" in node.fields:
            continue
        if stable := found.get((gvk.group, gvk.kind)):
            parts = tuple(replace(one, version=gvk.version) for one in stable.subresources)
            yield replace(stable, version=gvk.version, subresources=parts, stable=stable)
            continue
        plural, has_status = f"{gvk.kind.lower()}s", "status" in node.fields
        info = found[gvk.group, gvk.kind] = ResourceInfo(
            *gvk,
            plural=plural,
            namespaced=gvk.kind not in _CLUSTER_WIDE,
            subresources=(SubresourceInfo("status", gvk.kind, *gvk[:2], VERB_SETS["status"]),) if has_status else (),
            etcd_prefix=f"{STORAGE_ROOT}/{gvk.group}/{plural}",
            strategy=Kind(first_status={} if has_status else None),
        )
        yield info
