"""Saves the cluster of a host in one file, and makes the cluster's folder from it again, here or on another host.

The file is a tar with a table of contents, the settings, the keys and the store:

backup.json      the file's format, and the SHA-256 of each of the following
cluster.json     the settings of the host that wrote it
store.db         a snapshot of the store, as `etcdctl snapshot save` writes it; absent if the store is outside
pki/…            authorities, keys and certificates

Nothing appears half-made: a backup replaces an older file when it is complete, and a restored cluster exists from the
moment when its settings are in place, which come last.
"""

import asyncio
import hashlib
import io
import os
import shutil
import subprocess
import tarfile
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import aclosing, contextmanager, suppress
from pathlib import Path
from typing import IO

import msgspec

from component_base.clock import SystemClock
from component_base.rpc import RpcError
from skiff.cluster.config import plan, settings
from skiff.cluster.config.settings import PURGE, ClusterSettings, Layout, SettingsError
from skiff.cluster.host import preflight
from skiff.cluster.membership import etcd_members

#: The format's number. Increase it when an older skiff could no longer restore the file.
FORMAT = 1
CONTENTS, SETTINGS, STORE, KEYS = "backup.json", "cluster.json", "store.db", "pki"
#: The largest size of a file in the archive, except for the store.
MAX_BYTES = 1 << 20
_CHUNK = 1 << 20


class ArchiveError(Exception):
    """The file cannot be used; the text says why, without the file's name."""


class Contents(msgspec.Struct, frozen=True):
    format: int
    #: Name in the archive -> SHA-256 in hexadecimal digits.
    sums: Mapping[str, str]


def write_archive(path: Path, files: Mapping[str, Path]) -> None:
    """Make the archive of these files, by their names in it. Only the owner can read it."""
    sums = {}
    for name, source in files.items():
        with source.open("rb") as file:
            sums[name] = hashlib.file_digest(file, "sha256").hexdigest()
    contents = msgspec.json.encode(Contents(FORMAT, sums))
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as output:
        with tarfile.open(fileobj=output, mode="w") as archive:
            _add(archive, CONTENTS, io.BytesIO(contents), len(contents))
            for name, source in files.items():
                with source.open("rb") as file:
                    _add(archive, name, file, os.fstat(file.fileno()).st_size)
        output.flush()
        os.fsync(output.fileno())


def _add(archive: tarfile.TarFile, name: str, file: IO[bytes], size: int) -> None:
    entry = tarfile.TarInfo(name)
    entry.size, entry.mode = size, 0o600
    archive.addfile(entry, file)


def unpack(path: Path, folder: Path) -> None:
    """Write the archive's files below `folder`, which is empty. Raises ArchiveError, OSError.

    After an error some of the files may be there.
    """
    try:
        with tarfile.open(path, "r:") as archive:
            contents = _contents(archive)
            missing = dict(contents.sums)
            while (entry := archive.next()) is not None:
                expected = missing.pop(entry.name, None)
                if expected is None or not _is_expected(entry):
                    raise ArchiveError(f"it holds {entry.name!r}, which is no part of a backup; use another copy")
                if _extract(archive, entry, folder / entry.name) != expected:
                    raise ArchiveError(f"it is damaged: the checksum of {entry.name} does not fit; use another copy")
    except (tarfile.TarError, EOFError, ValueError) as error:
        raise ArchiveError(f"it is damaged or no backup of skiff ({error}); use another copy") from error
    if missing:
        raise ArchiveError(f"it is damaged: {min(missing)} is missing; use another copy")


def _contents(archive: tarfile.TarFile) -> Contents:
    entry = archive.next()
    if entry is None or entry.name != CONTENTS or not _is_plain(entry) or entry.size > MAX_BYTES:
        raise ArchiveError("it is no backup of skiff; name a file that `skiff backup` has written")
    file = archive.extractfile(entry)
    assert file is not None
    data = file.read()
    try:
        # Later formats may have other fields, so the number is read alone first.
        found = msgspec.json.decode(data, type=dict[str, object]).get("format")
        if found == FORMAT:
            return msgspec.json.decode(data, type=Contents)
    except msgspec.MsgspecError as error:
        raise ArchiveError(f"it is damaged: {CONTENTS} is not readable ({error}); use another copy") from error
    raise ArchiveError(f"it has format {found}, and this skiff reads format {FORMAT}; use the skiff that wrote it")


def _is_plain(entry: tarfile.TarInfo) -> bool:
    """No link, device or folder, and no file with holes, whose size says nothing about the archive's."""
    return entry.type == tarfile.REGTYPE and not entry.issparse()


def _is_expected(entry: tarfile.TarInfo) -> bool:
    """Whether the file belongs into a cluster's folder, and its name does not lead out of it."""
    if not _is_plain(entry):
        return False
    if entry.name == STORE:
        return True
    first, *rest = entry.name.split("/")
    is_key = first == KEYS and bool(rest) and not {"", ".", ".."} & set(rest)
    return entry.size <= MAX_BYTES and (entry.name == SETTINGS or is_key)


def _extract(archive: tarfile.TarFile, entry: tarfile.TarInfo, target: Path) -> str:
    """Returns the SHA-256 of what was written."""
    source = archive.extractfile(entry)
    assert source is not None
    digest = hashlib.sha256()
    target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with open(os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as output:
        while chunk := source.read(_CHUNK):
            digest.update(chunk)
            output.write(chunk)
        output.flush()
        os.fsync(output.fileno())
    return digest.hexdigest()


SNAPSHOT_SECONDS = 600.0
#: Clients may have seen revisions after the backup's. The new ones are higher, so that clients read everything again.
REVISIONS_AHEAD = 1_000_000_000
#: They are also higher than all since an earlier restore, since no store writes that much in each second.
REVISIONS_IN_A_SECOND = 10_000


def save(wanted: ClusterSettings, layout: Layout, file: Path, say: Callable[[str], None]) -> None:
    """Raises SettingsError, OSError."""
    # Listed first, since `rglob` passes over folders that it may not read.
    os.listdir(layout.pki)
    keys = sorted(path for path in layout.pki.rglob("*") if path.is_file() and path.suffix != ".part")
    files = {SETTINGS: layout.settings, **{f"{KEYS}/{path.relative_to(layout.pki)}": path for path in keys}}
    # Beside the target, so that the last step is a rename; only the owner can read the folder.
    with tempfile.TemporaryDirectory(prefix=f".{file.name}.", dir=file.absolute().parent) as name:
        if wanted.etcd_servers:
            say(f"the store is outside the cluster: save it there too ({', '.join(wanted.etcd_servers)})")
        else:
            files[STORE] = Path(name) / STORE
            size = asyncio.run(_fetch_store(wanted, layout, files[STORE]))
            say(f"the store: {size / 1e6:.1f} MB")
        made = Path(name) / "archive"
        write_archive(made, files)
        made.replace(file)
    say(f"settings and {len(keys)} keys and certificates")


async def _fetch_store(wanted: ClusterSettings, layout: Layout, target: Path) -> int:
    try:
        async with etcd_members.client(layout, (etcd_members.client_url(wanted),)) as store:
            with target.open("xb") as output:
                async with aclosing(store.snapshot(SNAPSHOT_SECONDS)) as chunks:
                    async for chunk in chunks:
                        output.write(chunk)
                return output.tell()
    except RpcError as error:
        raise SettingsError(
            f"the store does not answer ({error.message}); a backup needs the running cluster: `skiff up` starts it"
        ) from error


def check_finished(layout: Layout) -> None:
    """Raises SettingsError after a restore that was killed: what is there is no cluster."""
    if layout.unfinished.exists() and not layout.settings.exists():
        raise SettingsError(
            f"a restore to {layout.state} was interrupted; run `skiff restore` with the same file again"
        )


def restore(file: Path, layout: Layout, node_ip: str, say: Callable[[str], None]) -> ClusterSettings:
    """Make the cluster's folder; `skiff up` then starts the cluster. Raises SettingsError, OSError.

    `node_ip` is what `host.located` takes; "" for the addresses in the backup, if this host has them.
    """
    if layout.settings.exists():
        raise SettingsError(
            f"there is a cluster in {layout.state}; {PURGE} removes it, and --state-dir names another folder"
        )
    if not layout.unfinished.exists() and layout.state.exists() and any(layout.state.iterdir()):
        raise SettingsError(f"{layout.state} is not empty; empty it, or name another folder by --state-dir")
    with _staged(layout) as folder:
        try:
            unpack(file, folder)
            saved = settings.load(folder / SETTINGS)
        except (ArchiveError, SettingsError) as error:
            raise SettingsError(f"{file} cannot be restored: {error}") from error
        if saved is None or saved.role != "control-plane":
            raise SettingsError(f"{file} cannot be restored: it holds no settings of a master")
        say("the file is complete and undamaged")
        wanted = preflight.located(saved, node_ip)
        # The other masters were members of the old store, so this host begins alone.
        server = wanted.url(saved.ports.apiserver)
        wanted = msgspec.structs.replace(wanted, server=server, store_peers={}, store_members=())
        if not wanted.etcd_servers:
            say(_make_store(wanted, folder))
        settings.save(folder / SETTINGS, wanted)
    return wanted


def _make_store(wanted: ClusterSettings, folder: Path) -> str:
    """Makes the store of this host from the backup. Returns words about it for the user."""
    peer = etcd_members.peer_url(wanted)
    command = plan.service(
        "etcd_raft",
        "restore",
        str(folder / STORE),
        f"--name={wanted.node_name}",
        f"--data-dir={folder / 'etcd'}",
        f"--initial-cluster={wanted.node_name}={peer}",
        f"--initial-advertise-peer-urls={peer}",
        f"--bump-revision={REVISIONS_AHEAD}",
        f"--least-revision={int(SystemClock().now() * REVISIONS_IN_A_SECOND)}",
        "--mark-compacted",
    )
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise SettingsError(f"the store cannot be restored: {done.stderr.strip()}")
    return f"the store, {(folder / STORE).stat().st_size / 1e6:.1f} MB"


@contextmanager
def _staged(layout: Layout) -> Iterator[Path]:
    """A folder inside the state folder, which may be a mounted disk. Its contents move there when the body has ended;
    after an error nothing is left.
    """
    state, folder = layout.state, layout.unfinished
    was_there = state.exists()
    if folder.exists():  # A restore was killed. All that it had moved was in this folder before.
        for name in (KEYS, "etcd", folder.name):
            shutil.rmtree(state / name, ignore_errors=True)
    folder.mkdir(mode=0o700, parents=True)
    try:
        yield folder
        (folder / STORE).unlink(missing_ok=True)
        for name in (KEYS, "etcd", SETTINGS):
            if (folder / name).exists():
                (folder / name).rename(state / name)
    except BaseException:
        for name in (KEYS, "etcd"):
            shutil.rmtree(state / name, ignore_errors=True)
        raise
    finally:
        shutil.rmtree(folder, ignore_errors=True)
        if not was_there:
            with suppress(OSError):  # not empty: the cluster is in it
                state.rmdir()
