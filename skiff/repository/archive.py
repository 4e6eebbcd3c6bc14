"""Writes and reads backup files.

A backup file is a tar archive of:

backup.json      the file's format, a summary, and the SHA-256 of each of the following
cluster.json     the settings of the host that wrote it
store.db         a snapshot of the datastore, as `etcdctl snapshot save` writes it; absent if it is external
pki/…            CAs, keys and certificates
config.yaml, containerd.d/…, manifests/…
                 the user's files, if there are any; since format 2
"""

import hashlib
import io
import os
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import IO

import msgspec

from skiff.operations.backup_summary import BackupSummary

#: The format's number. Increase it when an older skiff could no longer restore the file.
FORMAT = 2
CONFIG_FILE, DROP_INS, MANIFESTS = "config.yaml", "containerd.d", "manifests"
CONTENTS, SETTINGS, STORE, KEYS = "backup.json", "cluster.json", "store.db", "pki"
#: Below KEYS: a copy of the EncryptionConfiguration that --extra-config names.
CUSTOM_ENCRYPTION_CONFIG = "extra-config-encryption.yaml"
#: Maximum size of a file in the archive, except for the datastore snapshot.
MAX_BYTES = 16 << 20
_CHUNK = 1 << 20


class BackupArchiveError(Exception):
    """Raised when a backup archive cannot be used. The message gives the reason, but not the file name."""


class BackupTableOfContents(msgspec.Struct, frozen=True):
    format: int
    #: Name in the archive -> SHA-256 in hexadecimal digits.
    sums: Mapping[str, str]
    summary: BackupSummary = BackupSummary()


def write_archive(
    path: Path, files: Mapping[str, Path], summary: BackupSummary, user_files: Mapping[str, bytes] | None = None
) -> None:
    """Writes an archive that only its owner can read. `files` maps archive member names to source paths.

    `user_files` maps names to contents. Without any, the file has format 1, which earlier versions can restore.
    Raises OSError, also for files that `unpack` would reject.
    """
    # Read once, since a certificate may be renewed between hashing and archiving.
    small_files = {name: source.read_bytes() for name, source in files.items() if name != STORE}
    small_files.update(user_files or {})
    for name, content in small_files.items():
        if not _is_expected(_entry(name, len(content))):
            raise OSError(
                f"{name!r} could not be restored: its name is unexpected, or it exceeds {MAX_BYTES >> 20} MiB"
            )

    def open_source(name: str) -> io.BytesIO | io.BufferedReader:
        return io.BytesIO(small_files[name]) if name in small_files else files[name].open("rb")

    sums = {}
    for name in {**files, **small_files}:
        with open_source(name) as file:
            sums[name] = hashlib.file_digest(file, "sha256").hexdigest()
    contents = msgspec.json.encode(BackupTableOfContents(FORMAT if user_files else 1, sums, summary))
    if len(contents) > MAX_BYTES:
        raise OSError(f"the list of files could not be restored: it exceeds {MAX_BYTES >> 20} MiB")
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as output:
        with tarfile.open(fileobj=output, mode="w") as archive:
            _add(archive, CONTENTS, io.BytesIO(contents), len(contents))
            for name in sums:
                with open_source(name) as file:
                    _add(
                        archive,
                        name,
                        file,
                        len(small_files[name]) if name in small_files else files[name].stat().st_size,
                    )
        output.flush()
        os.fsync(output.fileno())


def _add(archive: tarfile.TarFile, name: str, file: IO[bytes], size: int) -> None:
    archive.addfile(_entry(name, size), file)


def _entry(name: str, size: int) -> tarfile.TarInfo:
    entry = tarfile.TarInfo(name)
    entry.size = size
    entry.mode = 0o600
    return entry


def read_contents(path: Path) -> BackupTableOfContents:
    """Returns the table of contents, without verifying the files. Raises BackupArchiveError, OSError."""
    try:
        with tarfile.open(path, "r:") as archive:
            return _parse_contents(archive)
    except (tarfile.TarError, EOFError, ValueError) as error:
        raise BackupArchiveError(str(error)) from error


def unpack(path: Path, directory: Path) -> BackupTableOfContents:
    """Extracts and verifies the archive into an empty directory.

    Raises BackupArchiveError or OSError, possibly after extracting some files.
    """
    try:
        with tarfile.open(path, "r:") as archive:
            contents = _parse_contents(archive)
            missing = dict(contents.sums)
            while (entry := archive.next()) is not None:
                expected = missing.pop(entry.name, None)
                if expected is None or not _is_expected(entry):
                    raise BackupArchiveError(f"it contains the unexpected file {entry.name!r}; use another copy")
                if _extract(archive, entry, directory / entry.name) != expected:
                    raise BackupArchiveError(f"it is corrupt: checksum mismatch for {entry.name}; use another copy")
    except (tarfile.TarError, EOFError, ValueError) as error:
        raise BackupArchiveError(f"it is corrupt or not a skiff backup ({error}); use another copy") from error
    if missing:
        raise BackupArchiveError(f"it is corrupt: {min(missing)} is missing; use another copy")
    return contents


def _parse_contents(archive: tarfile.TarFile) -> BackupTableOfContents:
    entry = archive.next()
    if entry is None or entry.name != CONTENTS or not _is_regular_file(entry) or entry.size > MAX_BYTES:
        raise BackupArchiveError("it is not a skiff backup; pass a file written by `skiff backup create`")
    file = archive.extractfile(entry)
    assert file is not None
    data = file.read()
    try:
        # Later formats may have other fields, so the number is read alone first.
        format_version = msgspec.json.decode(data, type=dict[str, object]).get("format")
        if format_version in range(1, FORMAT + 1):
            return msgspec.json.decode(data, type=BackupTableOfContents)
    except msgspec.MsgspecError as error:
        raise BackupArchiveError(f"it is corrupt: {CONTENTS} is not readable ({error}); use another copy") from error
    raise BackupArchiveError(
        f"it has format {format_version}, and this skiff reads format {FORMAT}; use the skiff that wrote it"
    )


def _is_regular_file(entry: tarfile.TarInfo) -> bool:
    """Returns False for links, devices, directories and sparse files, which can expand far beyond the archive's
    size.
    """
    return entry.type == tarfile.REGTYPE and not entry.issparse()


def _is_expected(entry: tarfile.TarInfo) -> bool:
    """Returns whether the entry belongs in a state directory and its name has no path traversal."""
    if not _is_regular_file(entry):
        return False
    if entry.name == STORE:
        return True
    first, *rest = entry.name.split("/")
    is_inside = first in (KEYS, DROP_INS, MANIFESTS) and bool(rest) and not {"", ".", ".."} & set(rest)
    return entry.size <= MAX_BYTES and (entry.name in (SETTINGS, CONFIG_FILE) or is_inside)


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
