"""One RBAC rule: what it allows, and whether a set of rules covers another.

Stored roles are compiled to these rules when they change, so that a request only needs set lookups.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec import Struct

from apimachinery.fields import quote

ALL = "*"
#: The fields of a PolicyRule, and their names here.
_FIELDS = {"verbs": "verbs", "apiGroups": "groups", "resources": "resources"}
_FIELDS |= {"resourceNames": "names", "nonResourceURLs": "paths"}


class AccessRule(Struct, frozen=True):
    """A compiled RBAC PolicyRule: verbs on resources, optionally limited by name, or on non-resource URLs."""

    verbs: tuple[str, ...]
    groups: tuple[str, ...] = ()
    resources: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()

    @classmethod
    def from_policy_rule(cls, stored: Mapping[str, Any]) -> "AccessRule":
        """Compiles a PolicyRule of the API."""
        return cls(**{attribute: tuple(stored.get(key) or ()) for key, attribute in _FIELDS.items()})

    def allows(self, attributes: Any) -> bool:
        """Returns whether the rule allows a request, given its authorization attributes."""
        return (not self.names or attributes.is_path or attributes.name in self.names) and self.allows_any_name(
            attributes
        )

    def allows_any_name(self, attributes: Any) -> bool:
        """Returns whether this RBAC rule would allow a request if its `resourceNames` restriction were ignored."""
        if attributes.verb not in self.verbs and ALL not in self.verbs:
            return False
        if attributes.is_path:
            return any(path_covers(path, attributes.path) for path in self.paths)
        if attributes.group not in self.groups and ALL not in self.groups:
            return False
        return self._matches_resource(attributes.resource, attributes.subresource)

    def _matches_resource(self, resource: str, subresource: str) -> bool:
        if ALL in self.resources:
            return True
        if not subresource:
            return resource in self.resources
        return f"{resource}/{subresource}" in self.resources or f"*/{subresource}" in self.resources

    def covers(self, atom: "AccessRule") -> bool:
        """Returns whether this RBAC rule grants the permission `atom`: a rule with a single verb on a single resource
        or URL.
        """
        if atom.verbs[0] not in self.verbs and ALL not in self.verbs:
            return False
        if atom.paths:
            return any(path_covers(path, atom.paths[0]) for path in self.paths)
        if atom.groups[0] not in self.groups and ALL not in self.groups:
            return False
        if self.names and (not atom.names or atom.names[0] not in self.names):
            return False
        resource, _, subresource = atom.resources[0].partition("/")
        return self._matches_resource(resource, subresource)

    def atoms(self) -> "list[AccessRule]":
        """Splits this RBAC rule into single permissions, each with one verb, group, resource and name, or one verb and
        non-resource URL.
        """
        names: list[tuple[str, ...]] = [(name,) for name in self.names] or [()]
        parts = [
            AccessRule((verb,), (group,), (resource,), named)
            for group in self.groups
            for resource in self.resources
            for verb in self.verbs
            for named in names
        ]
        return parts + [AccessRule((verb,), paths=(path,)) for path in self.paths for verb in self.verbs]

    def to_policy_rule(self) -> dict[str, Any]:
        """The rule as a PolicyRule of the API."""
        fields = {key: list(getattr(self, attribute)) for key, attribute in _FIELDS.items()}
        return {key: value for key, value in fields.items() if value or key == "verbs"}

    def __str__(self) -> str:
        """Formats the rule for Forbidden messages."""
        fields = {
            "APIGroups": self.groups,
            "Resources": self.resources,
            "NonResourceURLs": self.paths,
            "ResourceNames": self.names,
            "Verbs": self.verbs,
        }
        return "{" + ", ".join(f"{key}:{quoted_list(value)}" for key, value in fields.items() if value) + "}"


def contains_or_wildcard(values: Sequence[str] | None, value: str) -> bool:
    return values is not None and (value in values or ALL in values)


def path_covers(pattern: str, path: str) -> bool:
    if pattern in (ALL, path):
        return True
    return pattern.endswith(ALL) and path.startswith(pattern.rstrip(ALL))


def uncovered_rules(held: Sequence[AccessRule], requested: Iterable[AccessRule]) -> list[AccessRule]:
    """Returns the permissions in `requested` that `held` does not cover; verbs on one resource are merged into one
    rule.
    """
    atoms = [atom for rule in requested for atom in rule.atoms()]
    uncovered = [atom for atom in atoms if not any(rule.covers(atom) for rule in held)]
    verbs_by_resource: dict[AccessRule, list[str]] = {}
    result = []
    for atom in uncovered:
        if atom.paths:
            result.append(atom)
        else:
            key = AccessRule((), atom.groups, atom.resources, atom.names)
            verbs_by_resource.setdefault(key, []).append(atom.verbs[0])
    result += [
        AccessRule(tuple(verbs), key.groups, key.resources, key.names) for key, verbs in verbs_by_resource.items()
    ]
    return result


def quoted_list(values: Iterable[str]) -> str:
    """Formats a list of strings as Go's %q does."""
    return "[" + " ".join(quote(value) for value in values) + "]"
