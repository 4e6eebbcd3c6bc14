"""Keeps copies of a component's input files in its root filesystem, at the paths that the originals have on the host.

The root filesystem belongs to root and is read-only for the component, so the component cannot plant links in it.
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from skiff.node.sandbox import access
from skiff.node.sandbox.rootfs import host_path, make_directory

MAX_FILE_BYTES = 64 << 20


class InputFileMirror:
    def __init__(self, root: Path, argv: Sequence[str], uid: int, own_etcd: Path) -> None:
        self._root = root
        self._argv = argv
        self._uid = uid
        self._own_etcd = own_etcd
        flags = dict(access.parse_flag_pairs(argv))
        #: What the component can write to is never a source.
        self.writable = access.writable_directories(argv)
        self._etcd_sockets = access.unix_sockets(flags.get("etcd-servers", ""))
        self.inputs = access.ComponentInputPaths(set(), set(), set())
        self._versions: dict[Path, tuple[int, ...]] = {}

    @property
    def sources(self) -> set[Path]:
        """The host paths to watch for changes, because the component's sandbox mirrors them."""
        return {*self.inputs.files, *self.inputs.directories, *self._etcd_sockets}

    def is_stale(self) -> bool:
        return not self._versions or any(_version(path) != known for path, known in self._versions.items())

    def refresh(self) -> None:
        """Updates the copies of a component's input files in its sandbox from the originals on the host.

        Tries every file, then raises the first OSError.
        """
        # Versions are taken before contents are read, so a concurrent change causes another refresh.
        versions = {path: _version(path) for path in self.sources}
        self._versions = {}
        inputs = access.find_input_paths(self._argv)
        for directory in filter(Path.is_dir, inputs.directories):
            copy = make_directory(host_path(self._root, directory))
            inputs.files.update(directory / name for name in (*os.listdir(directory), *os.listdir(copy)))
        inputs.files = {file for file in inputs.files if not any(map(file.is_relative_to, self.writable))}
        # New files first: a changed configuration file may refer to them.
        files = sorted(inputs.files, key=lambda file: (file in versions, file))
        self.inputs = inputs
        versions = {path: versions.get(path, _version(path)) for path in self.sources}
        errors = []
        for path in (*files, *self._etcd_sockets):
            try:
                if path in self._etcd_sockets:
                    self._link(path)
                else:
                    self._copy(path)
            except OSError as error:
                errors.append(error)
        if errors:
            raise errors[0]
        self._versions = versions

    def _copy(self, source: Path) -> None:
        target = host_path(self._root, source)
        if not source.is_file():
            if target.is_file() and not source.exists():
                make_directory(target.parent)  # rejects links
                target.unlink()
            return
        if source.stat().st_size > MAX_FILE_BYTES:
            raise OSError(f"{source} is larger than {MAX_FILE_BYTES >> 20} MiB")
        content = source.read_bytes()
        if target.is_file() and target.read_bytes() == content:
            return
        make_directory(target.parent)
        staged = self._staging_path()
        staged.write_bytes(content)
        os.chown(staged, -1, self._uid)
        staged.chmod(0o440)
        staged.replace(target)

    def _link(self, socket: Path) -> None:
        """Hard-links the datastore's socket, so that requests take no detour; an external one needs a relay."""
        target = host_path(self._root, socket)
        make_directory(target.parent)
        if socket != access.absolute(str(self._own_etcd)):
            self.inputs.sockets.add(socket)
            return
        with suppress(FileNotFoundError):  # the datastore is restarting
            if not (target.exists() and target.samefile(socket)):
                staged = self._staging_path()
                os.link(socket, staged)
                os.chown(staged, self._uid, self._uid, follow_symlinks=False)
                staged.replace(target)

    def _staging_path(self) -> Path:
        """Returns a free path next to the root filesystem, in a directory that only root can enter."""
        staged = self._root.with_suffix(".part")
        staged.unlink(missing_ok=True)
        return staged


def _version(path: Path) -> tuple[int, ...]:
    try:
        file_stat = path.stat()
    except OSError:
        return ()
    return file_stat.st_ino, file_stat.st_size, file_stat.st_ctime_ns
