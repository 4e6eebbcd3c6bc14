"""The view of a pod that Pod Security checks work on, and their shared message formatting."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from apimachinery.fields import quote


class Violation(NamedTuple):
    """A failed Pod Security check. `detail` names the offending containers or fields."""

    reason: str
    detail: str


#: Returns the forbidden values in a container or securityContext, if any.
Faults = Callable[[Mapping[str, Any]], Collection[str]]


class CheckedPod:
    """Metadata and spec of a pod or a template, and the minor version of the standard to apply."""

    def __init__(self, pod: Mapping[str, Any], minor: int) -> None:
        self.minor = minor
        self.spec: Mapping[str, Any] = pod.get("spec") or {}
        self.annotations: Mapping[str, str] = (pod.get("metadata") or {}).get("annotations") or {}
        self.security = context(self.spec)
        fields = ("initContainers", "containers", "ephemeralContainers")
        self.containers: list[Mapping[str, Any]] = [one for key in fields for one in self.spec.get(key) or ()]
        #: Since 1.35 the standard allows root inside a user namespace, which has no permissions outside of it.
        self.in_user_namespace = minor >= 35 and self.spec.get("hostUsers") is False
        self.on_windows = minor >= 25 and (self.spec.get("os") or {}).get("name") == "windows"

    def names(self, fault: Callable[[Mapping[str, Any]], object]) -> list[str]:
        """Returns the names of the containers that match `predicate`."""
        return [one["name"] for one in self.containers if fault(one)]

    def using(self, faults: Faults) -> tuple[list[str], list[str]]:
        """Returns the names of the containers that have forbidden values, and those values, sorted."""
        return self.names(faults), sorted({fault for one in self.containers for fault in faults(one)})

    def setters(self, faults: Faults) -> tuple[str, list[str]]:
        """Returns what sets forbidden securityContext values (pod, containers or both), and those values."""
        own, (names, others) = faults(self.security), self.using(lambda one: faults(context(one)))
        who = [*(["pod"] if own else []), *([containers(names)] if names else [])]
        return " and ".join(who), sorted({*own, *others})


Check = Callable[[CheckedPod], Violation | None]


def context(container: Mapping[str, Any]) -> Mapping[str, Any]:
    return container.get("securityContext") or {}


def plural(singular: str, several: str, count: int) -> str:
    return singular if count == 1 else several


def listed(values: Iterable[str]) -> str:
    return ", ".join(quote(value) for value in values)


def containers(names: Sequence[str]) -> str:
    return f"{plural('container', 'containers', len(names))} {listed(names)}"
