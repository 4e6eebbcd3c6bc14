"""The server's resources, found by any of their names: `po`, `pod`, `Pod`, `pods.v1`, `deploy.apps`."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from kubeclient.discovery import Resource, listed, versions


class UnknownResourceError(Exception):
    """The server has no such resource; the text is kubectl's."""


@dataclass(frozen=True, slots=True)
class RESTMapper:
    types: tuple[Resource, ...]
    versions: tuple[str, ...]

    def find(self, word: str) -> Resource:
        """The resource type for a word on the command line. Raises UnknownResourceError."""
        name, _, rest = word.lower().partition(".")
        version, _, group = rest.partition(".")
        in_group = [one for one in self.types if one.preferred and one.group.startswith(rest)]  # `roles.rbac`
        in_group.sort(key=lambda one: rest not in ("", one.group))
        in_version = [one for one in self.types if (one.version, one.group) == (version, group)]
        for types in (in_group, in_version):
            for one in types:
                if name in (one.plural, one.singular, one.kind.lower()):
                    return one
            for one in types:
                if name in one.short_names:
                    return one
        where = f'"{name}" in group "{rest}"' if rest else f'"{word}"'
        raise UnknownResourceError(f"the server doesn't have a resource type {where}")

    def category(self, word: str) -> list[Resource]:
        return [one for one in self.types if one.preferred and word in one.categories]

    def of_kind(self, api_version: str, kind: str) -> Resource:
        for one in self.types:
            if one.kind == kind and one.api_version == api_version:
                return one
        hint = "ensure CRDs are installed first"
        raise UnknownResourceError(f'no matches for kind "{kind}" in version "{api_version}"\n{hint}')


def catalog(found: Iterable[dict[str, Any]]) -> RESTMapper:
    """Builds a REST mapper from discovery documents, omitting groups whose aggregated apiserver is down."""
    types: list[Resource] = []
    served: list[str] = []
    for document in found:
        types += listed(document)
        served += [f"{group}/{one['version']}" if group else one["version"] for group, one in versions(document)]
    return RESTMapper(tuple(types), tuple(served))
