"""The etcd compactor, which drops revisions five minutes after they were current, and `GET /revisions`.

Several apiservers may share etcd. They compete to update one key that records the last compaction, and the winner
compacts. A full etcd cannot accept that write, so then every apiserver compacts.

`/revisions` maps times to revisions, since clients list past states by revision but people think in times. etcd has no
timestamps, so they are read on demand from old versions of Leases; nothing extra is stored. The controller manager
renews its Lease at least three times a minute, apiservers only every five minutes.
"""

import contextlib
import logging

import orjson

from apimachinery import errors, timestamps
from component_base.clock import Clock
from component_base.rpc import Code, RpcError
from kubeclient.etcd3 import EtcdClient, prefix_end

log = logging.getLogger(__name__)
KEY = b"compact_rev_key"
#: etcd's error for writes that add data once its space quota is reached.
QUOTA_EXCEEDED = "database space exceeded"
#: Delay of the first compaction. It is short because a starting apiserver cannot become ready while etcd is full.
INITIAL_DELAY_SECONDS = 10.0


async def run_compactor(client: EtcdClient, clock: Clock, interval: float) -> None:
    key_revision = 0
    revision = 0
    await clock.sleep(min(interval, INITIAL_DELAY_SECONDS))
    while True:
        try:
            key_revision, revision = await compact_once(client, key_revision, revision)
        except RpcError as error:
            log.warning("etcd compaction failed: %s; retrying in %.0f s", error.message, interval)
        await clock.sleep(interval)


async def compact_once(client: EtcdClient, key_revision: int, revision: int) -> tuple[int, int]:
    """Compacts etcd's history up to `revision`, unless another apiserver has updated the shared compaction key first.

    `key_revision` is that key's expected mod revision. Returns the `key_revision` and `revision` for the next call.
    """
    try:
        new_revision = await client.compare_and_swap(KEY, str(revision).encode(), key_revision)
    except RpcError as error:
        if QUOTA_EXCEEDED not in error.message:
            raise
        await recover_from_quota(client)
        return key_revision, 0
    if not new_revision:
        last = await client.get(KEY)
        return last.mod_revision if last is not None else 0, await client.revision()
    if revision:
        await client.compact(revision)
        log.info("compacted etcd up to revision %d", revision)
    return new_revision, new_revision


async def recover_from_quota(client: EtcdClient) -> None:
    """Recovers from etcd's space quota: compacts all history and re-enables writes.

    If live objects fill the quota, writes fail again. Deletes always work, and free space in the next round.
    """
    revision = await client.revision()
    try:
        await client.compact(revision, physical=True)
    except RpcError as error:
        if error.code is not Code.OUT_OF_RANGE:  # nothing was written since the last time
            raise
    await client.disarm_nospace_alarm()
    log.warning(
        "etcd database space exceeded: compacted all history; if writes fail again, delete objects or restart the "
        "datastore with a larger --quota-backend-bytes"
    )


PATH = "/revisions"
LEASES = b"/registry/leases/kube-system/"
#: Only these Leases have trustworthy timestamps.
TRUSTED = (LEASES + b"apiserver-", LEASES + b"kube-controller-manager")
#: Longer timelines are downsampled; a slider cannot show more points.
MAX_TIMELINE_POINTS = 2000

#: Seconds since 1970, and the newest revision then.
TimedRevision = tuple[float, int]


async def revision_timeline(client: EtcdClient, now: float) -> list[TimedRevision]:
    """Returns a timeline of etcd's uncompacted history as (Unix time, revision) pairs, oldest first and ending at
    `now`.

    Raises StatusError 410 if etcd compacts that history during the call.
    """
    compacted = await client.get(KEY)
    start = int(compacted.value) + 1 if compacted is not None and compacted.value.isdigit() else 1
    current = await client.range(LEASES, prefix_end(LEASES), keys_only=True)
    last = max((kv.mod_revision for kv in current.kvs), default=0)
    points: list[TimedRevision] = []
    seen = 0
    step = 1
    if last >= start:
        try:
            async with contextlib.aclosing(client.watch(LEASES, prefix_end(LEASES), start)) as watch:
                async for changes in watch:
                    for kv in (kv for kv in changes if kv.key.startswith(TRUSTED)):
                        seen += 1
                        if seen % step == 0 and (point := _timed_revision(kv.value, kv.mod_revision)):
                            points.append(point)
                    if len(points) > 2 * MAX_TIMELINE_POINTS:  # downsample to bound memory
                        points = points[1::2]
                        step = 2 * step
                    if changes[-1].mod_revision >= last:
                        break
        except RpcError as error:
            if error.code is not Code.OUT_OF_RANGE:
                raise
            raise errors.expired("etcd was compacted just now, or not by an apiserver; try again") from None
    step = len(points) // MAX_TIMELINE_POINTS + 1
    return [*points[::step], (now, current.revision)]


def _timed_revision(value: bytes, revision: int) -> TimedRevision | None:
    """Returns a Lease's renewTime with its revision; None if it is deleted or not a valid Lease."""
    try:
        return timestamps.parse(orjson.loads(value)["spec"]["renewTime"]), revision
    except (ValueError, KeyError, TypeError):
        return None
