"""Decides a node's requests to its repository, so that nothing it adds can change what an earlier backup restores.

A node knows its repository's key, so forbidding deletion is not enough. It may add no key, no index of its own, and no
second version of a blob that the repository has.
"""

import errno
import hashlib
import json
import os
import re
import subprocess
import tempfile
import threading
from array import array
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from http import HTTPStatus
from typing import NamedTuple

from component_base import subprocesses
from skiff.operations.protocol import StorageRequest
from skiff.repository import read_limits
from skiff.repository.catalog import MAX_SNAPSHOTS
from skiff.repository.disk_allowance import NodeDisks, UploadAllowance
from skiff.repository.relay import backends, restic_format
from skiff.repository.relay.backends import Backend
from skiff.repository.relay.restic_format import Blob, RepositoryKey
from skiff.repository.restic import Restic
from skiff.repository.restic_locks import LockOwner

_PATH = re.compile(r"/(config|(?P<kind>data|index|keys|locks|snapshots)/(?P<name>[0-9a-f]{64})?)")
#: As in restic.
BLOBS_PER_INDEX = 50_000
MAX_SNAPSHOT_BYTES = 1 << 20
MAX_LOCK_BYTES = 4096
#: In one backup. The control plane has to read them all.
MAX_LOCKS = 100
MAX_TOTAL_SNAPSHOT_BYTES = 8 << 20
#: What restic and the gateway need in memory for each blob and file of a repository. With more of them than fit into
#: `read_limits.process_bytes`, a worker would make its earlier backups unreadable.
BLOB_BYTES, FILE_BYTES = 200, 2000
#: A header takes 15 times its size until it is in the index. So all nodes take turns with those beyond this size.
LARGE_HEADER_BYTES = 1 << 20
_large_header = threading.Lock()
_BUCKETS = 256


class _Lock(NamedTuple):
    #: As the node has sent it. Since 0.16, restic looks for it again if its refresh is overdue.
    content: bytes
    #: The name of the coordinator's lock that is stored in its place, and what keeps that from being stale.
    stored: str
    lifetime: ExitStack


class _BlobSet:
    """The lines of `restic list blobs`, in eight bytes each.

    Python's hash has a random key, so a tenant cannot plant a collision.
    """

    def __init__(self, lines: Iterable[str]) -> None:
        self._buckets = [array("q") for _ in range(_BUCKETS)]  # sorting all at once would take six times as much
        for line in lines:
            value = hash(line.strip())
            self._buckets[value % _BUCKETS].append(value)
        for index, bucket in enumerate(self._buckets):
            self._buckets[index] = array("q", sorted(bucket))

    def __len__(self) -> int:
        return sum(map(len, self._buckets))

    def __contains__(self, blob: Blob) -> bool:
        value = hash(f"{blob.type} {blob.id}")
        bucket = self._buckets[value % _BUCKETS]
        position = bisect_left(bucket, value)
        return position < len(bucket) and bucket[position] == value


class Gateway:
    """Serves one backup of one node. Its methods block, and may run in several threads.

    `blobs` has the lines of `restic list blobs`. Each new snapshot must have `tag`; without one, nothing may be added.
    A repository in a directory has an `allowance`. One that `is_limited` must stay small enough for this node to read.
    """

    def __init__(
        self,
        backend: Backend,
        key: RepositoryKey,
        blobs: Iterable[str],
        tag: str,
        lock_owner: LockOwner,
        allowance: UploadAllowance | None = None,
        is_limited: bool = False,
    ) -> None:
        self._backend = backend
        self._lock_owner = lock_owner
        self._key = key
        self._known_blobs = _BlobSet(blobs)
        self._allowance = allowance
        self._count_mutex = threading.Lock()
        #: How many more the repository may get.
        self._blobs_left = self._files_left = float("inf")
        if is_limited:
            files = sum(len(backend.list(kind)) for kind in ("data", "index", "snapshots"))
            self._files_left = read_limits.process_bytes() // FILE_BYTES - files
            self._blobs_left = read_limits.process_bytes() // BLOB_BYTES - len(self._known_blobs)
        self._tag = tag
        self._mutex = threading.Lock()
        self._unindexed: dict[str, list[Blob]] = {}
        self._locks: dict[str, _Lock] = {}
        self._packs: set[str] = set()
        self._snapshots: set[str] = set()
        self._snapshot_bytes = 0
        #: Why the last upload was denied or failed. restic would only show the status code.
        self.error = ""
        #: Whether that was for lack of room, so that the backup cannot succeed.
        self.is_full = False

    def handle(self, request: StorageRequest, body: bytes) -> tuple[int, bytes]:
        """Returns the status and body of the response. For HEAD, the body is the file's size in decimal."""
        path = _PATH.fullmatch(request.path)
        if path is None:
            return HTTPStatus.FORBIDDEN, b""
        kind, name = path["kind"] or "", path["name"] or ""
        lock = self._locks.get(name) if kind == "locks" else None
        try:
            match request.method:
                case "GET" if kind and not name:
                    files = [{"name": file, "size": size} for file, size in self._list(kind).items()]
                    return HTTPStatus.OK, json.dumps(files).encode()
                case "GET" if lock:
                    return HTTPStatus.OK, lock.content[request.offset :][: request.length or None]
                case "HEAD" if lock:
                    return HTTPStatus.OK, str(len(lock.content)).encode()
                case "GET":
                    return HTTPStatus.OK, self._backend.read(kind, name or "config", request.offset, request.length)
                case "HEAD" if name or not kind:
                    return HTTPStatus.OK, str(self._backend.size(kind, name or "config")).encode()
                case "POST" if name and self._tag:
                    self._add(kind, name, body)
                case "DELETE" if lock:
                    self._backend.remove_lock(lock.stored)
                    self._locks.pop(name, lock).lifetime.close()
                case _:
                    return HTTPStatus.FORBIDDEN, b""
        except (ValueError, RecursionError, FileExistsError) as error:
            self.error = f"its file {kind}/{name[:8]} was denied: {error}"
            return HTTPStatus.FORBIDDEN, b""
        except OSError as error:
            if isinstance(error, FileNotFoundError) and request.method != "POST":
                return HTTPStatus.NOT_FOUND, b""
            if error.errno in (errno.ENOSPC, errno.EDQUOT):
                self.error, self.is_full = f"its backup was stopped: {error.strerror}", True
            elif not self.is_full:
                self.error = f"the storage has failed: {error}"
            return HTTPStatus.INTERNAL_SERVER_ERROR, b""
        return HTTPStatus.OK, b""

    def close(self) -> None:
        """Indexes the packs of an interrupted backup, so that the next one continues it, and removes its locks."""
        with suppress(OSError):
            self._write_index()
        for lock in self._locks.values():
            with suppress(OSError), lock.lifetime:
                self._backend.remove_lock(lock.stored)

    def _list(self, kind: str) -> dict[str, int]:
        sizes = self._backend.list(kind)
        for name, lock in list(self._locks.items()) if kind == "locks" else ():
            if sizes.pop(lock.stored, None) is not None:
                sizes[name] = len(lock.content)
        return sizes

    def _add(self, kind: str, name: str, content: bytes) -> None:
        if hashlib.sha256(content).hexdigest() != name:
            raise ValueError("its name is not its checksum")
        if name in {"data": self._packs, "snapshots": self._snapshots, "locks": self._locks}.get(kind, ()):
            return  # on a slow link, restic gives up waiting and sends a file again
        if kind == "data":
            is_large = restic_format.header_size(content) > LARGE_HEADER_BYTES
            with _large_header if is_large else nullcontext():
                self._add_pack(name, content)
        elif kind == "index":  # restic does not read its own index files back by name
            self._write_index()
        elif kind == "snapshots" and len(self._snapshots) < MAX_SNAPSHOTS:
            self._check_snapshot(content)
            self._write_index()
            self._create(kind, name, content)
            self._snapshots.add(name)
        elif kind == "locks" and len(self._locks) < MAX_LOCKS and len(content) < MAX_LOCK_BYTES:
            _decompress(self._key.decrypt(content))
            self._add_lock(name, content)
        else:
            raise ValueError("a backup does not need it")

    def _add_lock(self, name: str, content: bytes) -> None:
        """Stores a lock of the coordinator instead of the node's.

        After a crash of the coordinator, the node's would block a prune until half an hour after the time that it says.
        """
        with self._mutex, ExitStack() as lifetime:
            if name not in self._locks:  # a repeated request may have been faster
                stored = self._store("locks", lifetime.enter_context(self._lock_owner.new_lock()))
                self._locks[name] = _Lock(content, stored, lifetime.pop_all())

    def _add_pack(self, name: str, content: bytes) -> None:
        blobs = restic_format.pack_blobs(self._key, content)
        for blob in blobs:
            if blob in self._known_blobs:
                raise ValueError(f"the repository already has blob {blob.id[:8]}")
        self._create("data", name, content, len(blobs))
        with self._mutex:
            self._packs.add(name)
            self._unindexed[name] = blobs
            is_full = sum(map(len, self._unindexed.values())) >= BLOBS_PER_INDEX
        if is_full:
            self._write_index()

    def _write_index(self) -> None:
        with self._mutex:
            if self._unindexed:
                self._store("index", restic_format.encode_index(self._unindexed))
                self._unindexed.clear()

    def _store(self, kind: str, plaintext: bytes) -> str:
        """Encrypts and adds a file of the gateway's own. Returns its name."""
        content = self._key.encrypt(plaintext, os.urandom(restic_format.NONCE_BYTES))
        name = hashlib.sha256(content).hexdigest()
        self._create(kind, name, content)
        return name

    def _create(self, kind: str, name: str, content: bytes, blobs: int = 0) -> None:
        """Adds a file if there is room for it. Raises OSError, with ENOSPC if there is none."""
        is_bookkeeping = kind in ("index", "locks")
        with self._count_mutex:
            if not is_bookkeeping and (self._files_left < 1 or self._blobs_left < blobs):
                reason = "its repository has more files or blobs than the control-plane node has memory for"
                raise OSError(errno.ENOSPC, f"{reason}; delete some backups, or exclude data")
            self._blobs_left -= blobs
            if kind != "locks":
                self._files_left -= 1
        with self._allowance.take(len(content), is_bookkeeping) if self._allowance else nullcontext():
            self._backend.create(kind, name, content)

    def _check_snapshot(self, content: bytes) -> None:
        """With the tag of this backup, a snapshot cannot pass for one from before there were manifests."""
        if len(content) > MAX_SNAPSHOT_BYTES:
            raise ValueError("it is too large")
        snapshot = _decompress(self._key.decrypt(content))
        with self._mutex:
            self._snapshot_bytes += len(snapshot)
        if self._snapshot_bytes > MAX_TOTAL_SNAPSHOT_BYTES:
            raise ValueError("the snapshots of this backup are too large")
        if self._tag not in restic_format.snapshot_tags(snapshot):
            raise ValueError("it does not belong to this backup")


def _decompress(plaintext: bytes) -> bytes:
    """Returns a file's JSON. Version 2 marks Zstandard by a first byte of 2. Raises ValueError."""
    if plaintext[0] != 2:
        return plaintext
    with tempfile.TemporaryFile(buffering=0) as file:
        file.write(plaintext[1:])
        file.seek(0)
        with subprocesses.start(["zstd", "-dqq"], stdin=file, stdout=subprocess.PIPE) as process:
            assert process.stdout is not None
            content = process.stdout.read(MAX_SNAPSHOT_BYTES)
            if len(content) == MAX_SNAPSHOT_BYTES or process.wait():
                process.kill()
                raise ValueError("it is too large, or cannot be decompressed")
    return content


@contextmanager
def open_gateway(restic: Restic, tag: str) -> Iterator[Gateway]:
    """Yields a gateway to an existing repository. The calling thread must outlive it. Raises CommandError, OSError."""
    with backends.connect(restic.access) as backend:
        if tag and backend.list("locks"):
            restic.remove_stale_locks()
        allowance = None
        if tag and (directory := restic.access.directory()):
            allowance = UploadAllowance(restic.disks or NodeDisks(), directory, restic.is_untrusted)
        key, blobs = RepositoryKey(restic.key()), restic.blobs() if tag else ()
        gateway = Gateway(backend, key, blobs, tag, restic.lock_owner, allowance, bool(tag) and restic.is_untrusted)
        try:
            yield gateway
        finally:
            gateway.close()
