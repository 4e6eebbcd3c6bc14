"""All resources that the server serves by default, with their names, verbs and storage keys."""

from collections.abc import Iterator
from types import MappingProxyType

from msgspec import Struct

from apimachinery.gvk import GroupVersionKind, join_api_version
from apimachinery.kind import Kind
from apimachinery.resources import STORAGE_ROOT, VERB_SETS, ResourceInfo, SubresourceInfo
from kinds.catalogue import KINDS


class GroupVersion(Struct, frozen=True):
    """A served group version with the priorities of its APIService."""

    group: str
    version: str
    group_priority: int
    version_priority: int

    @property
    def api_version(self) -> str:
        return join_api_version(self.group, self.version)


#: In the order of discovery: by group priority, then by version priority.
GROUP_VERSIONS: tuple[GroupVersion, ...] = (
    GroupVersion("", "v1", 18000, 1),
    GroupVersion("apiregistration.k8s.io", "v1", 18000, 15),
    GroupVersion("apps", "v1", 17800, 15),
    GroupVersion("events.k8s.io", "v1", 17750, 15),
    GroupVersion("authentication.k8s.io", "v1", 17700, 15),
    GroupVersion("authorization.k8s.io", "v1", 17600, 15),
    GroupVersion("autoscaling", "v2", 17500, 30),
    GroupVersion("autoscaling", "v1", 17500, 15),
    GroupVersion("batch", "v1", 17400, 15),
    GroupVersion("certificates.k8s.io", "v1", 17300, 15),
    GroupVersion("networking.k8s.io", "v1", 17200, 15),
    GroupVersion("policy", "v1", 17100, 15),
    GroupVersion("rbac.authorization.k8s.io", "v1", 17000, 15),
    GroupVersion("storage.k8s.io", "v1", 16800, 15),
    GroupVersion("admissionregistration.k8s.io", "v1", 16700, 15),
    GroupVersion("apiextensions.k8s.io", "v1", 16700, 15),
    GroupVersion("scheduling.k8s.io", "v1", 16600, 15),
    GroupVersion("coordination.k8s.io", "v1", 16500, 15),
    GroupVersion("node.k8s.io", "v1", 16300, 15),
    GroupVersion("discovery.k8s.io", "v1", 16200, 15),
    GroupVersion("resource.k8s.io", "v1", 16200, 21),
    GroupVersion("flowcontrol.apiserver.k8s.io", "v1", 16100, 21),
    GroupVersion("storagemigration.k8s.io", "v1", 15800, 15),
)


def _parse_resources(kind: Kind) -> Iterator[ResourceInfo]:
    """Each line of `kind.resources` is: group/version plural kind scope(n|c) verb-set [short=a,b] [cat=x]
    [stored=version] [key=prefix in the datastore] subresources, each name:verb-set[:kind[:apiVersion]]; without a kind,
    the parent's counts.
    """
    for line in kind.resources.split("\n"):
        api_version, plural, name, scope, verbs, *rest = line.split()
        group, _, version = api_version.rpartition("/")
        options = dict(token.split("=") for token in rest if "=" in token)
        storage_group, _, storage_version = options.get("stored", api_version).rpartition("/")
        yield ResourceInfo(
            group=group,
            version=version,
            kind=name,
            plural=plural,
            singular=options.get("singular", ""),
            short_names=tuple(options["short"].split(",")) if "short" in options else (),
            namespaced=scope == "n",
            verbs=VERB_SETS[verbs],
            categories=tuple(options["cat"].split(",")) if "cat" in options else (),
            subresources=tuple(_parse_subresource(token, group, version, name) for token in rest if "=" not in token),
            list_kind=options.get("list", ""),
            storage_group=storage_group,
            storage_version=storage_version,
            etcd_prefix=f"{STORAGE_ROOT}/{options.get('key', plural)}",
            strategy=kind,
        )


def _parse_subresource(declaration: str, group: str, version: str, kind: str) -> SubresourceInfo:
    name, verbs, *rest = declaration.split(":")
    if len(rest) > 1:
        group, _, version = rest[1].rpartition("/")
    return SubresourceInfo(name, rest[0] if rest else kind, group, version, VERB_SETS[verbs])


_ALL = [info for kind in KINDS for info in _parse_resources(kind)]
_ORDER = {(version.group, version.version): index for index, version in enumerate(GROUP_VERSIONS)}
#: In the order of discovery.
RESOURCES: tuple[ResourceInfo, ...] = tuple(
    sorted((info for info in _ALL if info.verbs), key=lambda info: (_ORDER[info.group, info.version], info.plural))
)

_BY_PLURAL = MappingProxyType({(info.group, info.version, info.plural): info for info in RESOURCES})
_BY_KIND = MappingProxyType({info.gvk: info for info in _ALL})


def find(group: str, version: str, plural: str) -> ResourceInfo | None:
    return _BY_PLURAL.get((group, version, plural))


def find_kind(group: str, version: str, kind: str) -> ResourceInfo | None:
    """Returns the built-in resource of a kind, or None. Includes kinds used only by subresources, such as Scale."""
    return _BY_KIND.get(GroupVersionKind(group, version, kind))


def require(api_version: str, plural: str) -> ResourceInfo:
    """Returns the description of a built-in API resource, as in `require("apps/v1", "deployments")`.

    Raises KeyError if it does not exist.
    """
    group, _, version = api_version.rpartition("/")
    return _BY_PLURAL[group, version, plural]
