"""Builds a component's root filesystem from bind mounts, in a mount namespace of the calling process.

Paths are the same as on the host. The directories that lead to a mount are new ones, which is why code in a private
home directory works without any change to its permissions.
"""

import errno
import os
import stat
from collections.abc import Collection
from pathlib import Path

from component_base import mounting
from component_base.mounting import MS_BIND, MS_NODEV, MS_NOEXEC, MS_NOSUID, MS_RDONLY, MS_REC, MS_REMOUNT, mount

#: Shared libraries, time zones and public CA certificates. The host's permissions apply within them.
SYSTEM_TREES = (
    *("/usr", "/bin", "/lib", "/lib64", "/nix/store", "/gnu/store", "/home/linuxbrew/.linuxbrew"),
    *("/etc/alternatives", "/etc/ssl/certs", "/etc/pki", "/etc/ca-certificates", "/etc/crypto-policies"),
    "/var/lib/ca-certificates",
)
DEVICES = ("/dev/null", "/dev/zero", "/dev/random", "/dev/urandom")
KERNEL_PATHS = ("/proc", "/sys", *DEVICES)
#: Not /tmp, which may contain input files or the state directory.
TEMPORARY = Path("/.skiff/tmp")


def host_path(root: Path, path: Path) -> Path:
    """Returns where the host sees what the component sees at `path`."""
    return root / path.relative_to("/")


def make_directory(path: Path) -> Path:
    """Creates a directory and its parents with mode 0755, whatever the umask. Raises OSError if a part is a link."""
    if path.resolve() != path:
        raise OSError(errno.ELOOP, "a symbolic link is in the way; restart the component", str(path))
    for directory in (*reversed(path.parents), path):
        if not directory.is_dir():
            directory.mkdir(exist_ok=True)
            directory.chmod(0o755)
    return path


def is_public(mode: int) -> bool:
    """Returns whether all users may read the file, and execute or enter it if its owner may."""
    return bool(mode & stat.S_IROTH) and bool(mode & stat.S_IXOTH or not mode & stat.S_IXUSR)


class RootFilesystem:
    """Builds a sandboxed component's root filesystem from bind mounts, in a new mount namespace.

    All methods raise OSError on failure.
    """

    def __init__(self, root: Path) -> None:
        self._root = root
        mounting.unshare_mounts()
        mount(str(root), str(root), "", MS_BIND | MS_REC)

    def share(self, trees: Collection[Path], reserved: Collection[Path]) -> None:
        """Mounts host files and directories read-only, without hiding the `reserved` paths."""
        separate = {tree for tree in trees if not _is_reachable(tree, trees)}
        for tree in sorted(separate):
            self._share(tree, {*reserved, *separate})

    def _share(self, path: Path, reserved: Collection[Path]) -> None:
        below = [other for other in reserved if path in other.parents]
        if not below:
            self.bind(path, path)
            return
        directory = make_directory(host_path(self._root, path))
        for entry in path.iterdir() if is_public(path.stat().st_mode) else ():
            if entry in below:
                continue
            if entry.is_symlink() and not any(entry in other.parents for other in below):
                (directory / entry.name).symlink_to(entry.readlink())
            else:
                self._share(entry, below)

    def bind(self, source: Path, path: Path, *, read_only: bool = True) -> None:
        """Makes the host's `source` appear at `path`."""
        target = host_path(self._root, path)
        if not target.exists():
            make_directory(target if source.is_dir() else target.parent)
            target.touch()
        mount(str(source), str(target), "", MS_BIND | MS_REC)
        if read_only:
            _make_read_only(target)

    def link(self, path: Path, destination: Path) -> None:
        """Creates a symbolic link, unless a mount provides `path` already."""
        target = host_path(self._root, path)
        if not os.path.lexists(target):
            make_directory(target.parent)
            target.symlink_to(destination)

    def enter(self, uid: int) -> None:
        """Adds the kernel's filesystems and a temporary directory, then makes this the root of the process."""
        for path in filter(Path.exists, map(Path, KERNEL_PATHS)):
            self.bind(path, path, read_only=False)
        temporary = make_directory(host_path(self._root, TEMPORARY))
        mount("tmpfs", str(temporary), "tmpfs", MS_NOSUID | MS_NODEV | MS_NOEXEC, f"size=64m,mode=700,uid={uid}")
        _make_read_only(self._root)
        mounting.switch_root(str(self._root))


def _is_reachable(path: Path, trees: Collection[Path]) -> bool:
    """Returns whether any user can get from one of the trees down to `path`, without following a link."""
    for step in (path, *path.parents[:-1]):
        if step.is_symlink() or not is_public(step.parent.stat().st_mode):
            return False
        if step.parent in trees:
            return True
    return False


def _make_read_only(target: Path) -> None:
    # In a user namespace, a remount fails if it would clear a flag.
    preserved_flags = os.statvfs(target).f_flag & MS_NOEXEC
    mount("", str(target), "", MS_REMOUNT | MS_BIND | MS_RDONLY | MS_NOSUID | MS_NODEV | preserved_flags)
