"""All served resources: built-in ones, and custom ones, which can appear and disappear while the apiserver runs."""

from collections.abc import Callable, Iterable, Iterator

from apimachinery.gvk import version_rank
from apimachinery.kind import Kind
from apimachinery.resources import ResourceInfo
from kinds.networking import pod_address
from kinds.resources import GROUP_VERSIONS, RESOURCES, require

#: The priority of custom groups in discovery, as in upstream's APIServices.
DYNAMIC_PRIORITY = 1000
#: Pods, reduced to what a node needs to enforce NetworkPolicies. Served but not in discovery, since only our own
#: services read them.
POD_ADDRESSES = ResourceInfo(
    "networking.skiff.dev",
    "v1",
    pod_address.KIND,
    "podaddresses",
    verbs=("list", "watch"),
    storage_version="v1",
    etcd_prefix=require("v1", "pods").etcd_prefix,
    strategy=Kind(conversions={pod_address.API_VERSION: pod_address.from_pod}),
)
_POD_ADDRESSES_GVR = (POD_ADDRESSES.group, POD_ADDRESSES.version, POD_ADDRESSES.plural)


class Catalog:
    """The served API resources, indexed by group, version and plural or kind in dicts, since every request
    needs them.
    """

    def __init__(self, resources: Iterable[ResourceInfo] = RESOURCES) -> None:
        self._by_plural: dict[tuple[str, str, str], ResourceInfo] = {}
        self._by_kind: dict[tuple[str, str, str], ResourceInfo] = {}
        self._by_version: dict[tuple[str, str], dict[str, ResourceInfo]] = {}
        self._listeners: list[Callable[[], None]] = []
        #: Grows with every change, so that derived documents (discovery, OpenAPI) know when they are outdated.
        self.generation = 0
        for info in resources:
            self._insert(info)
        self._builtin = frozenset(self._by_version)
        self.builtin_groups = frozenset(group for group, _ in self._builtin)

    def find(self, group: str, version: str, plural: str) -> ResourceInfo | None:
        found = self._by_plural.get((group, version, plural))
        if found is None and (group, version, plural) == _POD_ADDRESSES_GVR:
            return POD_ADDRESSES
        return found

    def find_kind(self, group: str, version: str, kind: str) -> ResourceInfo | None:
        return self._by_kind.get((group, version, kind))

    def __iter__(self) -> Iterator[ResourceInfo]:
        return iter(tuple(self._by_plural.values()))  # a copy: documents are built on another thread

    def stored(self) -> Iterator[ResourceInfo]:
        return (info for info in self if info.is_stored)

    def is_builtin_version(self, group: str, version: str) -> bool:
        return (group, version) in self._builtin

    def groups(self) -> list[tuple[str, list[str]]]:
        """Returns the served API groups in discovery order as (group, versions), preferred version first.

        The core group is "".
        """
        versions_by_group: dict[str, list[str]] = {}
        for entry in GROUP_VERSIONS:
            if (entry.group, entry.version) in self._by_version:
                versions_by_group.setdefault(entry.group, []).append(entry.version)
        for group, version in sorted(self._by_version, key=lambda entry: (entry[0], version_rank(entry[1]))):
            if version not in versions_by_group.setdefault(group, []):
                versions_by_group[group].append(version)
        return list(versions_by_group.items())

    def has_group_version(self, group: str, version: str) -> bool:
        return (group, version) in self._by_version

    def resources_in(self, group: str, version: str) -> list[ResourceInfo]:
        return list(self._by_version.get((group, version), {}).values())

    # -- Changes

    def add(self, info: ResourceInfo) -> None:
        """Registers a resource, replacing any with the same group, version and plural."""
        self._unindex(info)
        self._insert(info)
        self.notify_changed()

    def remove(self, info: ResourceInfo) -> None:
        self._unindex(info)
        self.notify_changed()

    def _insert(self, info: ResourceInfo) -> None:
        self._by_plural[info.group, info.version, info.plural] = info
        self._by_kind.setdefault((info.group, info.version, info.kind), info)
        self._by_version.setdefault((info.group, info.version), {})[info.plural] = info

    def _unindex(self, info: ResourceInfo) -> None:
        old = self._by_plural.pop((info.group, info.version, info.plural), None)
        if old is None:
            return
        if self._by_kind.get((old.group, old.version, old.kind)) is old:
            del self._by_kind[old.group, old.version, old.kind]
        remaining = self._by_version[old.group, old.version]
        del remaining[old.plural]
        if not remaining:
            del self._by_version[old.group, old.version]

    def on_change(self, listener: Callable[[], None]) -> None:
        self._listeners.append(listener)

    def notify_changed(self) -> None:
        self.generation += 1
        for listener in self._listeners:
            listener()
