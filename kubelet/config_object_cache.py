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
from kubeclient.paths import path_segment
from kubelet.api import ApiServerClient
from kubelet.containers.config_inputs import ConfigObjects, ObjectKey
from kubelet.pod import PartialApiStruct

V = TypeVar("V")
#: Called with the UID of a pod whose referenced objects have changed.
PodSyncCallback = Callable[[str], None]


class _ObjectData(PartialApiStruct, frozen=True):
    """The data of a ConfigMap or Secret; nothing else of them is kept."""

    data: dict[str, str | None] | None = None
    binaryData: dict[str, str | None] | None = None


class LazyInformer(Informer[V]):
    """An informer that starts on first use."""

    _task: asyncio.Task[None] | None = None

    async def ensure_synced(self) -> None:
        """Starts the informer if necessary and waits for its cache to sync. Raises TimeoutError after 30 seconds."""
        self._task = self._task or spawn(self.run(), f"watch {self.path}")
        try:
            async with asyncio.timeout(30):
                await self.synced.wait()
        except TimeoutError as error:
            raise TimeoutError(f"timed out waiting for {self.path}") from error


@dataclass(slots=True)
class _CacheEntry:
    #: Watches only this object.
    informer: Informer[_ObjectData]
    task: asyncio.Task[None]
    pod_uids: set[str] = field(default_factory=set)


class ConfigObjectCache:
    """A reference-counted, watch-based cache of ConfigMaps and Secrets."""

    def __init__(self, api: ApiServerClient, clock: Clock, on_change: PodSyncCallback) -> None:
        self._api = api
        self._clock = clock
        self._on_change = on_change
        self._entries: dict[ObjectKey, _CacheEntry] = {}

    async def acquire(self, uid: str, keys: Collection[ObjectKey]) -> ConfigObjects:
        """Sets which ConfigMaps and Secrets the pod `uid` uses, and returns their data once their watches have
        synced.
        """
        for key in keys:
            entry = self._entries.get(key) or self._start_watch(key)
            entry.pod_uids.add(uid)
        self.release(uid, keep=keys)
        for key in keys:
            async with asyncio.timeout(30):
                await self._entries[key].informer.synced.wait()
        return self.get_cached(keys)

    def get_cached(self, keys: Iterable[ObjectKey], *, binary: bool = True) -> ConfigObjects:
        """Returns the cached data of ConfigMaps and Secrets.

        `binary` includes the `binaryData` of ConfigMaps, which applies to volumes but not to environment variables.
        """
        config_maps: dict[str, Mapping[str, bytes] | None] = {}
        secrets: dict[str, Mapping[str, bytes] | None] = {}
        for key in keys:
            kind, _, name = key
            obj = next(iter(self._entries[key].informer.values()), None)
            if obj is None:
                (config_maps if kind == "configmaps" else secrets)[name] = None
            elif kind == "configmaps":
                text_data = {file: (text or "").encode() for file, text in (obj.data or {}).items()}
                config_maps[name] = text_data | _decode_base64(obj.binaryData if binary else None)
            else:
                secrets[name] = _decode_base64(obj.data)
        return ConfigObjects(config_maps, secrets)

    def release(self, uid: str, keep: Collection[ObjectKey] = ()) -> None:
        for key, entry in list(self._entries.items()):
            if key not in keep:
                entry.pod_uids.discard(uid)
            if not entry.pod_uids:
                entry.task.cancel()
                del self._entries[key]

    def close(self) -> None:
        """Stops all watches on kubelet shutdown."""
        for entry in self._entries.values():
            entry.task.cancel()
        self._entries.clear()

    def _start_watch(self, key: ObjectKey) -> _CacheEntry:
        kind, namespace, name = key
        path = f"/api/v1/namespaces/{namespace}/{kind}"
        name_selector = {"fieldSelector": f"metadata.name={name}"}
        informer = Informer(self._api, path, _ObjectData, self._clock, name_selector)
        entry = _CacheEntry(informer, spawn(informer.run(), f"watch {kind}/{namespace}/{name}"))

        def on_change(old: _ObjectData | None, new: _ObjectData | None) -> None:
            # Skip the initial list: `acquire` already waits for it.
            for uid in list(entry.pod_uids) if informer.synced.is_set() and new != old else ():
                self._on_change(uid)

        informer.add_handler(on_change)
        self._entries[key] = entry
        return entry


def _decode_base64(data: Mapping[str, str | None] | None) -> dict[str, bytes]:
    return {key: base64.b64decode(value or "") for key, value in (data or {}).items()}


@dataclass(frozen=True, slots=True)
class FetchedSecret:
    kind: str
    data: Mapping[str, bytes]
    uid: str = ""
    namespace: str = ""
    name: str = ""


async def fetch_secret(api: ApiServerClient, namespace: str, name: str) -> FetchedSecret | None:
    """Gets a Secret without watching it, as for imagePullSecrets. Returns None on 400, 403 or 404."""
    with tolerate(400, 403, 404):
        body = await api.get(f"/api/v1/namespaces/{namespace}/secrets/{path_segment(name)}")
        uid = (body.get("metadata") or {}).get("uid", "")
        return FetchedSecret(body.get("type", ""), _decode_base64(body.get("data")), uid, namespace, name)
    return None
