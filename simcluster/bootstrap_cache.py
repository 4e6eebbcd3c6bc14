"""Caches the bootstrap objects and API schemas between starts; `bytecode_cache.py` caches the imports.

The first start on a machine creates roles, APIServices, priority levels and so on like a real cluster. Later starts
begin with a populated datastore.
"""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, TypeAlias

from apimachinery import timestamps
from apimachinery.schema import build, definitions
from component_base.clock import Clock
from kubeclient.etcd3 import EtcdClient

Objects: TypeAlias = Sequence[tuple[bytes, bytes]]
#: The state of the files that the rest depends on, the types' schemas, and the objects as keys and values.
BootstrapCache: TypeAlias = tuple[list[tuple[str, int, int]], dict[str, Any], Objects]
_ALL = b"/registry/", b"/registry0"
#: Each start creates these itself, since they name its certificates, its process or the day.
_UNCACHED_PREFIXES = (
    b"/registry/configmaps/",
    b"/registry/endpoints",
    b"/registry/leases/",
    b"/registry/masterleases/",
)
_TIME = re.compile(rb'"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ"')


async def capture(store: str, clock: Clock) -> BootstrapCache:
    """Returns the bootstrap objects and schemas to cache.

    `store` is the URL of a datastore to which only the apiserver has written so far.
    """
    client = EtcdClient([store], clock=clock)
    response = await client.range(*_ALL)
    await client.close()
    objects = [(kv.key, kv.value) for kv in response.kvs if not kv.lease and not kv.key.startswith(_UNCACHED_PREFIXES)]
    return _schema_file_stats(), build.compact_schemas(), objects


def restore(cache: BootstrapCache | None) -> Objects:
    """Loads the cached schemas and returns the cached objects, or no objects if the schemas have changed.

    Call it before anything else needs a schema.
    """
    if cache is None or cache[0] != _schema_file_stats():
        return ()
    build.preload_schemas(cache[1])
    return cache[2]


def with_timestamps(objects: Objects, now: float) -> Iterator[tuple[bytes, bytes]]:
    """Yields the objects with all timestamps set to `now`."""
    time = f'"{timestamps.format(now)}"'.encode()
    return ((key, _TIME.sub(time, value)) for key, value in objects)


def _schema_file_stats() -> list[tuple[str, int, int]]:
    files = [definitions.schema_path(), *sorted(Path(definitions.__file__).parent.glob("*.json"))]
    return [(str(file), (file_stat := file.stat()).st_mtime_ns, file_stat.st_size) for file in files]
