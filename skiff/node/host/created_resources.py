"""Records what skiff has created on the host for one node, so that `skiff down` and `skiff delete` undo only that.

The record is outside the state directory. It therefore also shows that a node exists while its disk is not mounted.
Add an entry before creating the resource and discard it after removing it: then a crash leaves nothing unrecorded.
"""

import errno
from collections.abc import Callable, Iterable
from pathlib import Path

import msgspec

from component_base.durability import write_file
from skiff.errors import CommandError
from skiff.node.config.settings import Layout

#: Kinds of resources that skiff creates.
MOUNT, LINK, NFT_TABLE = "mount", "link", "nft-table"
#: At the standard paths: files as "SHA256 PATH", directories, and empty directories that a link has replaced.
FILE, DIRECTORY, REPLACED_DIRECTORY = "file", "directory", "replaced-directory"
#: Routes, iptables rules and addresses, which components create at run time and label as skiff's.
LABELLED = "labelled"
#: Other entries: the node's name once it belongs to a cluster, the user's mount points that hold its data, and its
#: volumes directory.
NODE, REQUIRED_MOUNT, VOLUMES = "node", "required-mount", "volumes-directory"
#: The file of the node's pool. If it is missing later, no new one takes its place.
POOL = "pool"
#: What the owner had in a custom state directory before the node existed, as percent-encoded relative paths.
PREEXISTING = "preexisting"

Entries = dict[str, list[str]]


def exists(layout: Layout) -> bool:
    return _path(layout).exists()


def names(layout: Layout, kind: str) -> list[str]:
    """Returns the names of the host resources of one `kind`, such as mounts or network links, that are recorded for
    this node.

    Raises CommandError if the record file is damaged.
    """
    return _read(_path(layout)).get(kind, [])


def names_owned_by_other_nodes(layout: Layout, kind: str) -> list[str]:
    """Returns the names of the host resources of one `kind`, such as network links, that are recorded for other skiff
    nodes on this host.
    """
    others = (path for path in layout.host_record.parent.glob("*.json") if path != layout.host_record)
    return [name for path in others for name in _read(path).get(kind, [])]


def add(layout: Layout, kind: str, *added: str) -> None:
    _update(layout, kind, lambda present: {*present, *added})


def discard(layout: Layout, kind: str, *removed: str) -> None:
    _update(layout, kind, lambda present: set(present) - set(removed))


def replace(layout: Layout, kind: str, *desired: str) -> None:
    _update(layout, kind, lambda _: desired)


def remove(layout: Layout) -> None:
    """Deletes the file that lists the host resources created for this node.

    This is the last step of deleting a node.
    """
    if exists(layout):
        _path(layout).unlink()


def _fallback_path(layout: Layout) -> Path:
    """Returns where the record is on hosts with a read-only /etc."""
    return layout.state / "host-record.json"


def _path(layout: Layout) -> Path:
    return _fallback_path(layout) if _fallback_path(layout).exists() else layout.host_record


def _read(path: Path) -> Entries:
    try:
        return msgspec.json.decode(path.read_bytes(), type=Entries)
    except FileNotFoundError:
        return {}
    except msgspec.MsgspecError as error:
        raise CommandError(f"{path} is damaged ({error}); check that all disks are mounted, then remove it") from error


def _update(layout: Layout, kind: str, change: Callable[[list[str]], Iterable[str]]) -> None:
    with layout.lock_records():
        entries = _read(_path(layout))
        entries["state-directory"] = [str(layout.state)]
        entries[kind] = sorted(change(entries.get(kind, [])))
        content = msgspec.json.format(msgspec.json.encode(entries)) + b"\n"
        try:
            write_file(_path(layout), content, 0o644)
        except OSError as error:
            if error.errno != errno.EROFS:
                raise
            write_file(_fallback_path(layout), content, 0o644)
