"""A short notation for roles, so that a hundred of them can be read and compared.

    name +label <label EVENTS   a role; +label marks it as aggregated into others, <label makes it gather such roles,
                                EVENTS lets it write events, by its last rule
      verbs | groups | resources [| names]
      verbs | path | urls       lines that begin with more blanks continue the one before

`core` is the group without a name; READ, WRITE and ALL stand for the verbs one would expect. A role name with a slash
is a Role in that namespace.

Bindings have the name of their role, unless another one follows after `=`, and then their subjects, which are written
`user:name`, `group:name`, `account:namespace/name`.
"""

import re
from pathlib import Path
from typing import Any

from msgspec import Struct

from kinds.rbac.reconciliation import AUTOUPDATE
from kinds.rbac.rules import AccessRule

GROUP = "rbac.authorization.k8s.io"
READ = ("get", "list", "watch")
WRITE = ("create", "delete", "deletecollection", "patch", "update")
_VERBS = {"READ": READ, "WRITE": WRITE, "ALL": tuple(sorted(READ + WRITE))}
LABELS = {"kubernetes.io/bootstrapping": "rbac-defaults"}
_EVENTS = AccessRule(("create", "patch", "update"), ("", "events.k8s.io"), ("events",))


class Role(Struct, frozen=True):
    """A bootstrap Role, or a ClusterRole if `namespace` is empty."""

    name: str
    namespace: str = ""
    labels: tuple[str, ...] = ()
    aggregation_labels: tuple[str, ...] = ()
    rules: tuple[AccessRule, ...] = ()

    def as_object(self) -> dict[str, Any]:
        obj = _object("Role" if self.namespace else "ClusterRole", self.name, self.namespace)
        obj["metadata"]["labels"] |= {f"{GROUP}/{label}": "true" for label in self.labels}
        if self.aggregation_labels:
            selectors = [{"matchLabels": {f"{GROUP}/{label}": "true"}} for label in self.aggregation_labels]
            obj["aggregationRule"] = {"clusterRoleSelectors": selectors}
        obj["rules"] = [rule.to_policy_rule() for rule in self.rules]
        return obj


class Binding(Struct, frozen=True):
    """A bootstrap RoleBinding or ClusterRoleBinding. `name` defaults to the role's name."""

    role: str
    subjects: tuple[str, ...]
    namespace: str = ""
    name: str = ""

    def as_object(self) -> dict[str, Any]:
        kind = "RoleBinding" if self.namespace else "ClusterRoleBinding"
        obj = _object(kind, self.name or self.role, self.namespace)
        obj["roleRef"] = {"apiGroup": GROUP, "kind": kind.removesuffix("Binding"), "name": self.role}
        if self.subjects:
            obj["subjects"] = [_parse_subject(subject) for subject in self.subjects]
        return obj


def parse_roles(file: str) -> tuple[Role, ...]:
    table = Path(__file__).with_name(file).read_text()
    roles: list[Role] = []
    for text in re.split(r"\n(?! )", re.sub(r"\n {6,}", " ", table).strip()):
        header, *lines = text.splitlines()
        words = header.split()
        rules = [_parse_rule(line) for line in lines]
        namespace, _, name = words[0].rpartition("/")
        labels, aggregation_labels = (tuple(word[1:] for word in words[1:] if word[0] == sign) for sign in "+<")
        roles.append(
            Role(name, namespace, labels, aggregation_labels, (*rules, *([_EVENTS] if "EVENTS" in words else ())))
        )
    return tuple(roles)


def parse_bindings(file: str) -> tuple[Binding, ...]:
    bindings = []
    for line in Path(__file__).with_name(file).read_text().splitlines():
        head, *subjects = line.split()
        qualified_role, _, name = head.partition("=")
        namespace, _, role = qualified_role.rpartition("/")
        bindings.append(Binding(role, tuple(subjects), namespace, name))
    return tuple(bindings)


def _parse_rule(line: str) -> AccessRule:
    verbs_text, groups, resources, *names = (part.split() for part in line.split("|"))
    verbs = tuple(verb for word in verbs_text for verb in _VERBS.get(word, (word,)))
    if groups == ["path"]:
        return AccessRule(verbs, paths=tuple(resources))
    resource_names = tuple(names[0]) if names else ()
    return AccessRule(
        verbs, tuple("" if group == "core" else group for group in groups), tuple(resources), resource_names
    )


def _object(kind: str, name: str, namespace: str) -> dict[str, Any]:
    metadata: dict[str, Any] = {"name": name, "labels": dict(LABELS), "annotations": {AUTOUPDATE: "true"}}
    if namespace:
        metadata["namespace"] = namespace
    return {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": metadata}


def _parse_subject(text: str) -> dict[str, str]:
    kind, _, name = text.partition(":")
    if kind == "account":
        namespace, _, account = name.partition("/")
        return {"kind": "ServiceAccount", "name": account, "namespace": namespace}
    return {"kind": kind.capitalize(), "apiGroup": GROUP, "name": name}
