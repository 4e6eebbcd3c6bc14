"""The evidence about one exit of a container. The apiserver collects it without loading the rules."""

import msgspec

from apimachinery import Obj
from apimachinery.jsonpath import find


class ExitSnapshot(msgspec.Struct, kw_only=True):
    pod: Obj
    container: str
    #: The container's `state.terminated` or `lastState.terminated`.
    termination: Obj
    now: float
    events: list[Obj] = []
    #: Those of the pod. Their values are masked in the log.
    secrets: list[Obj] = []
    #: The ends of the current and the previous log, with timestamps, each None if it could not be read.
    #: None if the container's output must not be used.
    logs: tuple[str | None, str | None] | None = None


def secret_names(pod: Obj) -> set[str]:
    """Returns the names of the Secrets whose values the pod's containers get."""
    paths = ("secretKeyRef.name", "secretRef.name", "secret.secretName", "secret.name")
    return {name for path in paths for name in find(f".spec..{path}", pod)}
