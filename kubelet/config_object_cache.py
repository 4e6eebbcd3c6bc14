"""Caches the ConfigMaps and Secrets that this node's pods refer to, with one watch per object.

A pod acquires its objects and releases them on termination; the last release stops the watch. A change triggers a sync
of all pods that use the object. The node authorizer allows a kubelet to read exactly these objects.
"""

import asyncio
import base64
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import TypeVar

from apimachinery.errors import tolerate
from component_base.clock import Clock
from component_base.tasks import spawn
from kubeclient.informer import Informer
from kubelet.api import Api
from kubelet.containers.config_inputs import ConfigObjects, ObjectKey
from kubelet.pod import View

V = TypeVar("V")
#: Called with the UID of a pod whose referenced objects have changed.
Wake = Callable[[str], None]


class _Data(View, frozen=True):
    """The data of a ConfigMap or Secret; nothing else of them is kept."""

    data: dict[str, str | None] | None = None
    binaryData: dict[str, str | None] | None = None


class LazyInformer(Informer[V]):
    """An informer that starts on first use."""

    _task: asyncio.Task[None] | None = None

    async def ready(self) -> None:
        """Starts the informer if necessary and waits for its cache to sync. Raises TimeoutError after 30 seconds."""
        self._task = self._task or spawn(self.run(), f"watch {self.path}")
        try:
            async with asyncio.timeout(30):
                await self.synced.wait()
        except TimeoutError as error:
            raise TimeoutError(f"timed out waiting for {self.path}") from error


@dataclass(slots=True)
class _Watched:
    #: Watches only this object.
    informer: Informer[_Data]
    task: asyncio.Task[None]
    holders: set[str] = field(default_factory=set)


class ConfigObjectCache:
    """A reference-counted, watch-based cache of ConfigMaps and Secrets."""

    def __init__(self, api: Api, clock: Clock, changed: Wake) -> None:
        self._api, self._clock, self._changed = api, clock, changed
        self._watched: dict[ObjectKey, _Watched] = {}

    async def acquire(self, uid: str, wanted: Collection[ObjectKey]) -> ConfigObjects:
        """Replaces the set of objects that the pod uses, and returns their data once all watches have synced."""
        for key in wanted:
            entry = self._watched.get(key) or self._start(key)
            entry.holders.add(uid)
        self.release(uid, kept=wanted)
        for key in wanted:
            async with asyncio.timeout(30):
                await self._watched[key].informer.synced.wait()
        return self.current(wanted)

    def current(self, keys: Iterable[ObjectKey], *, binary: bool = True) -> ConfigObjects:
        """Returns the cached data of ConfigMaps and Secrets.

        `binary` includes the `binaryData` of ConfigMaps, which applies to volumes but not to environment variables.
        """
        maps: dict[str, Mapping[str, bytes] | None] = {}
        secrets: dict[str, Mapping[str, bytes] | None] = {}
        for key in keys:
            kind, _, name = key
            found = next(iter(self._watched[key].informer.values()), None)
            if found is None:
                (maps if kind == "configmaps" else secrets)[name] = None
            elif kind == "configmaps":
                texts = {file: (text or "").encode() for file, text in (found.data or {}).items()}
                maps[name] = texts | _decoded(found.binaryData if binary else None)
            else:
                secrets[name] = _decoded(found.data)
        return ConfigObjects(maps, secrets)

    def release(self, uid: str, kept: Collection[ObjectKey] = ()) -> None:
        for key, entry in list(self._watched.items()):
            if key not in kept:
                entry.holders.discard(uid)
            if not entry.holders:
                entry.task.cancel()
                del self._watched[key]

    def close(self) -> None:
        """Stops all watches on kubelet shutdown."""
        for entry in self._watched.values():
            entry.task.cancel()
        self._watched.clear()

    def _start(self, key: ObjectKey) -> _Watched:
        kind, namespace, name = key
        path, only = f"/api/v1/namespaces/{namespace}/{kind}", {"fieldSelector": f"metadata.name={name}"}
        informer = Informer(self._api, path, _Data, self._clock, only)
        entry = _Watched(informer, spawn(informer.run(), f"watch {kind}/{namespace}/{name}"))

        def on_change(old: _Data | None, new: _Data | None) -> None:
            # Skip the initial list: `acquire` already waits for it.
            for uid in list(entry.holders) if informer.synced.is_set() and new != old else ():
                self._changed(uid)

        informer.add_handler(on_change)
        self._watched[key] = entry
        return entry


def _decoded(data: Mapping[str, str | None] | None) -> dict[str, bytes]:
    return {key: base64.b64decode(value or "") for key, value in (data or {}).items()}


@dataclass(frozen=True, slots=True)
class FetchedSecret:
    kind: str
    data: Mapping[str, bytes]
    uid: str = ""
    namespace: str = ""
    name: str = ""


async def fetch_secret(api: Api, namespace: str, name: str) -> FetchedSecret | None:
    """Gets a Secret without watching it, as for imagePullSecrets. Returns None on 403 or 404."""
    with tolerate(403, 404):
        body = await api.get(f"/api/v1/namespaces/{namespace}/secrets/{name}")
        uid = (body.get("metadata") or {}).get("uid", "")
        return FetchedSecret(body.get("type", ""), _decoded(body.get("data")), uid, namespace, name)
    return None
