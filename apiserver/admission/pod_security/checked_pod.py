"""The view of a pod that Pod Security checks work on, and their shared message formatting."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from apimachinery.fields import quote


class Violation(NamedTuple):
    """A failed Pod Security check. `detail` names the offending containers or fields."""

    reason: str
    detail: str


#: Returns the forbidden values in a container or securityContext, if any.
ForbiddenValueFinder = Callable[[Mapping[str, Any]], Collection[str]]


class CheckedPod:
    """A pod or pod template to check against the Pod Security Standards of Kubernetes 1.`minor`."""

    def __init__(self, pod: Mapping[str, Any], minor: int) -> None:
        self.minor = minor
        self.spec: Mapping[str, Any] = pod.get("spec") or {}
        self.annotations: Mapping[str, str] = (pod.get("metadata") or {}).get("annotations") or {}
        self.security = security_context(self.spec)
        fields = ("initContainers", "containers", "ephemeralContainers")
        self.containers: list[Mapping[str, Any]] = [
            container for key in fields for container in self.spec.get(key) or ()
        ]
        #: Since 1.35 the standard allows root inside a user namespace, which has no permissions outside of it.
        self.in_user_namespace = minor >= 35 and self.spec.get("hostUsers") is False
        self.on_windows = minor >= 25 and (self.spec.get("os") or {}).get("name") == "windows"

    def container_names(self, predicate: Callable[[Mapping[str, Any]], object]) -> list[str]:
        """Returns the names of the containers that match `predicate`."""
        return [container["name"] for container in self.containers if predicate(container)]

    def find_in_containers(self, find_forbidden: ForbiddenValueFinder) -> tuple[list[str], list[str]]:
        """Returns the names of the containers that have forbidden values, and those values, sorted."""
        return self.container_names(find_forbidden), sorted(
            {value for container in self.containers for value in find_forbidden(container)}
        )

    def find_in_security_contexts(self, find_forbidden: ForbiddenValueFinder) -> tuple[str, list[str]]:
        """Searches the pod's and its containers' securityContexts with `find_forbidden`.

        Returns a phrase that names the offenders (the pod, containers or both), and the forbidden values.
        """
        pod_values, (names, container_values) = (
            find_forbidden(self.security),
            self.find_in_containers(lambda container: find_forbidden(security_context(container))),
        )
        offenders = [*(["pod"] if pod_values else []), *([format_containers(names)] if names else [])]
        return " and ".join(offenders), sorted({*pod_values, *container_values})


Check = Callable[[CheckedPod], Violation | None]


def security_context(container: Mapping[str, Any]) -> Mapping[str, Any]:
    return container.get("securityContext") or {}


def pluralize(singular: str, plural_form: str, count: int) -> str:
    return singular if count == 1 else plural_form


def join_quoted(values: Iterable[str]) -> str:
    return ", ".join(quote(value) for value in values)


def format_containers(names: Sequence[str]) -> str:
    return f"{pluralize('container', 'containers', len(names))} {join_quoted(names)}"
