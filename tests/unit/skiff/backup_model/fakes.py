"""restic, the API and the clocks, in memory."""

import hashlib
from collections import defaultdict
from collections.abc import Sequence
from itertools import count
from pathlib import Path
from typing import Any

import msgspec

from apimachinery import Obj, timestamps
from component_base.clock_steps import DEFAULT_DELAY, ClockHistory, Reading
from skiff.repository.restic import RepositoryAccess
from skiff.repository.restic_output import Damage


class Time:
    """The true time, and a wall clock that may be wrong. In seconds."""

    def __init__(self) -> None:
        self.moment = 0
        self.error = 0
        self.history = ClockHistory(Reading("boot", 0, self.now()))

    def now(self) -> int:
        return 1_800_000_000 + self.moment + self.error

    def monotonic(self) -> int:
        return self.moment

    def advance(self, seconds: int = 7) -> int:
        self.moment += seconds
        self.history = self.history.observe(Reading("boot", self.moment, self.now()), DEFAULT_DELAY)
        return self.moment


class Storage:
    def __init__(self) -> None:
        #: The snapshots by location and ID.
        self.repositories: dict[str, dict[str, Obj]] = defaultdict(dict)
        self._counter = count()

    def new_id(self, size: int = 32) -> str:
        """Like `secrets.token_hex`, but repeatable."""
        return hashlib.sha256(str(next(self._counter)).encode()).hexdigest()[: 2 * size]

    def ids(self, location: str = "") -> set[str]:
        """Returns the snapshots at a location and below it."""
        return {key for name, snapshots in self.repositories.items() if name.startswith(location) for key in snapshots}


class MemoryRestic:
    unreadable_snapshots = ()

    def __init__(self, storage: Storage, access: RepositoryAccess, *_: object, **__: object) -> None:
        self.access = access
        self._storage = storage
        self._snapshots = storage.repositories[access.location]

    def add(self, host: str, tags: Sequence[str], files: Obj) -> str:
        identifier = self._storage.new_id()
        self._snapshots[identifier] = {"id": identifier, "hostname": host, "tags": tags, "files": files}
        return identifier

    def read(self, snapshot: str) -> Obj:
        assert snapshot in self._snapshots, "a retained backup has lost a snapshot"
        return self._snapshots[snapshot]["files"]

    def backup(self, directory: Path, names: Sequence[str], host: str, tags: Sequence[str], quiet: bool) -> None:
        self.add(host, tags, {})

    def snapshots(self) -> list[Obj]:
        """Their order says nothing about their age."""
        return [self._snapshots[identifier] for identifier in sorted(self._snapshots)]

    def forget(self, snapshots: Sequence[str], prune: bool = True, max_repack_bytes: float = 0) -> None:
        for identifier in snapshots:
            del self._snapshots[identifier]

    def check(self, share: str = "", lock: bool = True) -> Damage:
        return Damage()

    def is_complete(self, snapshots: Sequence[str]) -> bool:
        return self._snapshots.keys() >= set(snapshots)

    def has_quarantined_snapshots(self) -> bool:
        return False


class MemoryApi:
    """Never changes an object in place, so a shallow copy of `objects` is a snapshot of the datastore."""

    def __init__(self, time: Time) -> None:
        self.objects: dict[str, Obj] = {}
        self._time = time

    def items(self, collection: str) -> list[Obj]:
        return [body for path, body in self.objects.items() if path.startswith(collection)]

    def put(self, collection: str, body: Obj) -> Obj:
        created = timestamps.format(self._time.now())
        metadata = {"uid": f"uid-{self._time.advance()}", "resourceVersion": "1", "creationTimestamp": created}
        body = _merged(msgspec.to_builtins(body), {"metadata": metadata})
        if "claimRef" in body["spec"]:
            body["status"] = {"phase": "Bound"}
        self.objects[f"{collection}/{body['metadata']['name']}"] = body
        return body

    async def create(self, collection: str, body: Obj) -> Obj:
        return self.put(collection, body)

    async def get(self, collection: str, params: object = None) -> Obj:
        return {"items": self.items(collection)}

    async def find(self, path: str) -> Obj | None:
        return self.objects.get(path) or ({"items": items} if (items := self.items(f"{path}/")) else None)

    async def patch(self, path: str, patch: Obj, content_type: str) -> Obj:
        self.objects[path] = _merged(self.objects[path], patch)
        return self.objects[path]

    async def delete(self, path: str) -> None:
        self.objects.pop(path, None)


def _merged(old: Any, patch: Any) -> Any:
    if isinstance(old, dict) and isinstance(patch, dict):
        return old | {key: _merged(old.get(key), value) for key, value in patch.items()}
    return patch
