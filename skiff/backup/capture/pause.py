"""Pauses the pods that write to a group of volumes, just long enough to stage the last changes."""

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec

from component_base import cgroup_freezer
from component_base.clock import SystemClock
from component_base.linux import connect_unix
from contracts.pod_pause import PauseRequest, PauseResponse
from skiff.backup.capture.changes import StagedChanges
from skiff.backup.capture.scan import CaptureError, Scan, scan, time_limit

#: While the pods run, the changes are staged repeatedly. Each round has less to copy, and predicts the pause.
MAX_ROUNDS = 4
MAX_STAGING_SECONDS = 600.0
#: Pods are only paused if the prediction is at most this share of their limit.
PREDICTED_SHARE = 0.8
KUBELET_TIMEOUT_SECONDS = 30.0


@dataclass(frozen=True)
class Writers:
    """The pods that can write to a group of volumes. All methods raise CaptureError."""

    kubelet_socket: Path
    pod_uids: Sequence[str]

    def mapped_inodes(self) -> frozenset[int]:
        """Returns the inode numbers of the files that the pods have mapped shared and writable."""
        if not self.pod_uids:
            return frozenset()
        with self._request(0) as cgroups:
            return _mapped_inodes(cgroups)

    @contextmanager
    def paused(self, seconds: float) -> Iterator[frozenset[int]]:
        """Pauses the pods for at most `seconds`, and yields `mapped_inodes`. Raises if the pause ended too early."""
        if not self.pod_uids:
            yield frozenset()
            return
        with self._request(seconds) as cgroups:
            try:
                yield _mapped_inodes(cgroups)
                was_paused = all(map(cgroup_freezer.is_frozen, cgroups))
            finally:
                for cgroup in cgroups:  # the kubelet does it too, but either process may die or hang
                    cgroup_freezer.thaw(cgroup)
        if not was_paused:
            raise CaptureError(f"its changes could not be copied within the pause of {seconds:g}s")

    @contextmanager
    def _request(self, seconds: float) -> Iterator[list[Path]]:
        try:
            connection = connect_unix(str(self.kubelet_socket))
        except OSError as error:
            raise CaptureError(f"the kubelet cannot pause pods ({error.strerror}); see `skiff status`") from error
        with connection:
            try:
                connection.settimeout(seconds + KUBELET_TIMEOUT_SECONDS)
                connection.sendall(msgspec.json.encode(PauseRequest(list(self.pod_uids), seconds)) + b"\n")
                with connection.makefile("rb") as reader:
                    response = msgspec.json.decode(reader.readline(), type=PauseResponse)
            except (OSError, msgspec.DecodeError) as error:
                raise CaptureError("the kubelet does not respond; see `skiff status`") from error
            if response.error:
                raise CaptureError(f"its pods cannot be paused: {response.error}")
            yield [Path(cgroup) for cgroup in response.cgroups]


def mapped_by_any_process() -> frozenset[int]:
    """Like `Writers.mapped_inodes`, for all processes of the host."""
    return _mapped_by(map(int, filter(str.isdigit, os.listdir("/proc"))), PermissionError)


def _mapped_inodes(cgroups: Sequence[Path]) -> frozenset[int]:
    return _mapped_by(pid for cgroup in cgroups for pid in cgroup_freezer.pids(cgroup))


def _mapped_by(pids: Iterable[int], *tolerated: type[OSError]) -> frozenset[int]:
    """Ignores the device, which btrfs reports differently here and in stat(2). See proc_pid_maps(5)."""
    inodes: set[int] = set()
    for pid in pids:
        with suppress(FileNotFoundError, ProcessLookupError, *tolerated), open(f"/proc/{pid}/maps", "rb") as maps:
            shared = (line.split() for line in maps if b"s " in line and not line.endswith(b" (deleted)\n"))
            inodes.update(int(fields[4]) for fields in shared if fields[1][1::2] == b"ws")
    return frozenset(inodes)


def _scan_group(group: Sequence[StagedChanges], mapped: frozenset[int], check_time: Callable[[], None]) -> list[Scan]:
    scans: list[Scan] = []
    for changes in group:
        scans.append(scan(changes.volume, mapped, check_time, scans, changes.excluded))
    return scans


def capture(group: Sequence[StagedChanges], find_writers: Callable[[], tuple[Writers, float]]) -> float:
    """Stages the changes of several volumes as of one moment. Returns for how many seconds pods were paused.

    `find_writers` returns the current pods, and for how many seconds they may be paused.
    Raises CaptureError or OSError; without a pause if that would take longer.
    """
    clock = SystemClock()
    check_time = time_limit(MAX_STAGING_SECONDS, "its changes take too long to copy")
    for _ in range(MAX_ROUNDS):
        writers, max_pause = find_writers()
        mapped = writers.mapped_inodes()
        started = clock.monotonic()
        scans = _scan_group(group, mapped, check_time)
        scan_seconds = clock.monotonic() - started
        for changes, current in zip(group, scans, strict=True):
            changes.update(current, check_time)
        predicted = clock.monotonic() - started + scan_seconds
        if predicted <= PREDICTED_SHARE * max_pause or not writers.pod_uids:
            break
    else:
        raise CaptureError(f"copying its changes takes {predicted:.1f}s, too long for a pause of {max_pause:g}s")
    if writers.pod_uids:
        check_time = time_limit(max_pause, f"its changes could not be copied within the pause of {max_pause:g}s")
    started = clock.monotonic()
    with writers.paused(max_pause) as mapped:
        scans = _scan_group(group, mapped, check_time)
        pairs = list(zip(group, scans, strict=True))
        is_current = all(changes.update(current, check_time) for changes, current in pairs)
        digests = (scan(c.volume, mapped, check_time, excluded=c.excluded).digest for c in group)
        if not is_current or any(digest != s.digest for digest, s in zip(digests, scans, strict=True)):
            raise CaptureError("something other than its running pods wrote to it")
    seconds = clock.monotonic() - started
    for changes, current in pairs:
        changes.finish(current)
    return seconds if writers.pod_uids else 0.0
