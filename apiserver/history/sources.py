"""The parts of the apiserver from which the history is recorded."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from apimachinery import Obj
from apiserver.catalog import Catalog
from apiserver.interfaces import InternalObjectClient
from apiserver.storage.reflector import Reflector
from contracts.history import NodeCounters


@dataclass(frozen=True)
class Sources:
    objects: InternalObjectClient
    reflector: Reflector
    catalog: Catalog
    read_counters: Callable[[str], Awaitable[NodeCounters | None]]
    #: Returns an error, or "".
    check_datastore: Callable[[], Awaitable[str]]
    #: Takes a pod, a container's name and `previous`; see `crashes.read_log`.
    read_log: Callable[[Obj, str, bool], Awaitable[str | None]]
