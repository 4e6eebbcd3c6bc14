"""The directories of a volume that its owner leaves out of backups. Replicas and migrations always have them.

A backup has an excluded directory as an empty one, with its owner and mode. A restore in place keeps its live content.
Paths are relative to the volume, and WHOLE_VOLUME stands for all of it.
"""

import os
import stat
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path, PurePosixPath
from urllib.parse import quote

from apimachinery import Obj
from component_base import xattrs
from component_base.durability import sync_filesystem
from component_base.safe_paths import disk_usage, pinned_directory
from contracts.backup_manifests import MAX_EXCLUDED_BYTES, MAX_EXCLUDED_PATHS, WHOLE_VOLUME
from skiff.errors import CommandError
from skiff.node.sandbox import volume_access
from skiff.node.sandbox.volume_access import Confinement
from skiff.operations import file_move_journal
from skiff.repository.catalog import describe_excluded

#: Annotations of a PVC: "true", and directories separated by commas.
EXCLUDE, EXCLUDE_PATHS = "backup.skiff.dev/exclude", "backup.skiff.dev/exclude-paths"
#: For the directories of all PVCs in a namespace, URL-encoded as in a snapshot's tags. All namespaces share the size
#: limits of a node's snapshot and of the manifest.
MAX_NAMESPACE_BYTES = 32 << 10
#: By the file that marks its data directory: a database, whose subdirectories belong to it.
_DATABASES = {
    "PG_VERSION": "PostgreSQL",
    "ibdata1": "MySQL",
    "aria_log_control": "MariaDB",
    "WiredTiger": "MongoDB",
    "CURRENT": "LevelDB or RocksDB",
    "chunks_head": "Prometheus",
    "member": "etcd",
}
#: These are often kept apart from the rest of their database.
_LOG_DIRECTORIES = "pg_wal", "pg_xlog", "archive_status", "#innodb_redo", "wal", "journal", "appendonlydir"


def of_claim(claim: Obj) -> tuple[str, ...]:
    """Returns what a PVC's annotations exclude. Raises ValueError."""
    annotations = claim["metadata"].get("annotations") or {}
    if (whole := annotations.get(EXCLUDE, "false")) not in ("true", "false"):
        raise ValueError(f'{EXCLUDE} must be "true" or "false"')
    if whole == "true":
        return (WHOLE_VOLUME,)
    texts = [text.strip() for text in annotations.get(EXCLUDE_PATHS, "").replace("\n", ",").split(",") if text.strip()]
    for text in texts:
        path = PurePosixPath(text)
        if path.is_absolute() or not path.parts or ".." in path.parts or "*" in text or not text.isprintable():
            raise ValueError(f"{EXCLUDE_PATHS}: {text[:80]!r} must be a path relative to the volume, without wildcards")
    return normalize([str(PurePosixPath(text)) for text in texts])


def of_claims(claims: Iterable[Obj]) -> Iterator[tuple[Obj, tuple[str, ...], str]]:
    """Yields each PVC, what it excludes, and why its annotations are ignored, or "".

    The oldest PVCs of a namespace come first, so that a new one does not take their part of MAX_NAMESPACE_BYTES.
    """
    used = Counter[str]()
    for claim in sorted(claims, key=_creation_order):
        try:
            paths = of_claim(claim)
        except ValueError as error:
            yield claim, (), str(error)
            continue
        namespace = claim["metadata"]["namespace"]
        size = 0 if WHOLE_VOLUME in paths else len(quote(",".join(paths)))
        if used[namespace] + size > MAX_NAMESPACE_BYTES:
            yield claim, (), f"{EXCLUDE_PATHS} may have {MAX_NAMESPACE_BYTES} bytes in a whole namespace; remove some"
        else:
            used[namespace] += size
            yield claim, paths, ""


def _creation_order(claim: Obj) -> tuple[str, str]:
    return claim["metadata"].get("creationTimestamp") or "", claim["metadata"]["name"]


def normalize(paths: Sequence[str]) -> tuple[str, ...]:
    """Sorts paths, and drops those that are inside another. Raises ValueError if they would not fit in a manifest."""
    if len(paths) > MAX_EXCLUDED_PATHS or len("".join(paths).encode()) > MAX_EXCLUDED_BYTES:
        raise ValueError(f"at most {MAX_EXCLUDED_PATHS} directories with {MAX_EXCLUDED_BYTES} bytes can be excluded")
    return tuple(sorted({path for path in paths if not any(path.startswith(f"{other}/") for other in paths)}))


def describe_restore(paths: Sequence[str], has_data: bool) -> str:
    """Returns what a restore does about a backup's exclusions, as the end of a sentence; "" if it has none."""
    effect = "the present content stays, which is newer than the backup" if has_data else "that comes back empty"
    return f"; the backup excludes {describe_excluded(paths)}, so {effect}" if paths else ""


def warnings(volume: Path, paths: Sequence[str]) -> Iterator[str]:
    """Yields what the owner should know about these exclusions. Each continues the volume's name."""
    for path in paths:
        names = PurePosixPath(path).parts
        if not _is_directory(volume, names):
            yield f"excludes {path}, which is not a directory in it, so that has no effect"
            continue
        found = (_database_in(volume, names[:depth]) for depth in range(len(names)))
        has_log = any(names[-1:] == (log,) or _is_directory(volume, (*names, log)) for log in _LOG_DIRECTORIES)
        database = next(filter(None, found), "a database" if has_log and not _database_in(volume, names) else "")
        if database:
            yield (
                f"excludes {describe_excluded([path])}, which seems to be part of the files of {database}; "
                "a restore would corrupt it, so exclude all of a database or none of it"
            )


def _database_in(volume: Path, names: Sequence[str]) -> str:
    with suppress(OSError), pinned_directory(volume, names) as directory:
        return next((name for marker, name in _DATABASES.items() if os.path.lexists(directory / marker)), "")
    return ""


def _is_directory(volume: Path, names: Sequence[str]) -> bool:
    """Follows no links. Raises OSError if that cannot be determined."""
    try:
        with pinned_directory(volume, names):
            return True
    except (FileNotFoundError, NotADirectoryError):
        return False


def copy_owner_and_mode(source: Path, target: Path) -> None:
    info = source.stat()
    os.chown(target, info.st_uid, info.st_gid)
    target.chmod(stat.S_IMODE(info.st_mode))


def keep(live: Path, restored: Path, paths: Sequence[str], room: int) -> None:
    """Adds the excluded directories of a volume to its restored copy. No pod may be using either of them.

    Uses hard links, so the live copy stays complete until it is replaced. From another filesystem, as that of a `sized`
    volume, it copies up to `room` bytes. Raises CommandError or OSError.
    """
    live, restored = live.resolve(), restored.resolve()
    present = [path for path in paths if _is_directory(live, path.split("/"))]
    can_link = live.stat().st_dev == restored.stat().st_dev
    if not can_link and (size := sum(disk_usage(live / path)[0] for path in present)) > room:
        raise CommandError(
            f"keeping the excluded {describe_excluded(present)} needs {size / 1e6:.0f} MB in {restored.parent}"
        )
    for path in present:
        for directory in (*reversed(Path(path).parents), Path(path)):
            if not os.path.lexists(restored / directory):
                (restored / directory).mkdir()
                copy_owner_and_mode(live / directory, restored / directory)
            elif not _is_directory(restored, directory.parts):
                raise CommandError(f"the excluded {path}/ cannot stay, since the backup has a file at {directory}")
        (restored / path).rmdir()
        (_link_tree if can_link else file_move_journal.copy)(live / path, restored / path)
    sync_filesystem(restored)


def _link_tree(source: Path, target: Path) -> None:
    command = "cp", "--archive", "--link", "--no-target-directory", "--", str(source), str(target)
    common = Path(os.path.commonpath([source, target]))  # link(2) needs both in one mount
    if (result := volume_access.run(command, Confinement(targets=[common]), errors="replace")).returncode:
        raise CommandError(result.stderr.partition("\n")[0])
    xattrs.copy(source, target, only_directories=True)
