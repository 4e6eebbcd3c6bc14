"""Attaches files to loop devices; see loop(4). Needs Linux 5.8. All functions block, and raise OSError.

losetup(8) is not used, since it leaves a device behind if its caller is killed before the mount. These devices detach
themselves when their last user is gone.

Two devices for one file would corrupt its filesystem. So the descriptor that a device holds has a lock, which lasts
exactly as long as the device, in whichever mount namespace that is still used.
"""

import errno
import fcntl
import os
import struct
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from component_base.clock import SystemClock
from component_base.file_locks import try_lock_descriptor
from component_base.polling import poll_blocking
from component_base.processes import read_text_or_empty

CONTROL = Path("/dev/loop-control")
#: The default varies with the disk below, and even changes when a file gets a reflink.
SECTOR_BYTES = 4096
ATTACH_SECONDS, POLL_SECONDS = 30.0, 0.02
#: Devices whose settings are changed have numbers that other programs are unlikely to be given.
_DEDICATED = range(700, 1000)
_GET_STATUS, _SET_CAPACITY, _CONFIGURE = 0x4C05, 0x4C07, 0x4C0A
_ADD, _REMOVE, _GET_FREE = 0x4C80, 0x4C81, 0x4C82
_READ_ONLY, _AUTOCLEAR, _DIRECT_IO = 1, 4, 16
#: The descriptor, the sector size and the flags in struct loop_config.
_CONFIG = struct.Struct("II52xI240x")
#: The file's device and inode in struct loop_info64.
_STATUS = struct.Struct("QQ216x")


@contextmanager
def attached(file: Path, *, read_only: bool = False, dedicated: bool = False) -> Iterator[str]:
    """Yields the path of the file's device, which has the file's current size. A mount keeps it attached.

    A `dedicated` device ignores discards, which would undo the file's preallocation. That setting outlives the
    attachment, so call `remove_when_detached` in the end.
    """
    with open(file, "rb" if read_only else "r+b", 0) as backing:
        device = _attach_or_find(file, backing.fileno(), read_only, dedicated)
    try:
        name = f"loop{_number(device)}"
        if dedicated:
            Path("/sys/block", name, "queue/discard_max_bytes").write_text("0")
        fcntl.ioctl(device, _SET_CAPACITY)
        yield f"/dev/{name}"
    finally:
        os.close(device)


def find(file: Path) -> int | None:
    """Returns the number of the device that a file is attached to, if any."""
    if (device := _open_attached(file)) is None:
        return None
    try:
        return _number(device)
    finally:
        os.close(device)


def remove_when_detached(file: Path, number: int) -> bool:
    """Deletes a file's device, unless another pool has taken it over. Returns False if the file stays attached."""
    for _ in _attempts():
        try:
            _control(_REMOVE, number)
            return True
        except OSError as error:
            if error.errno != errno.EBUSY:
                break
        if _is_attached(number) and find(file) is None:
            break
    return find(file) is None


def _attach_or_find(file: Path, backing: int, read_only: bool, dedicated: bool) -> int:
    flags = _AUTOCLEAR | _DIRECT_IO | (_READ_ONLY if read_only else 0)
    for _ in _attempts():
        if try_lock_descriptor(backing):
            device = _configure(_dedicated_number() if dedicated else _control(_GET_FREE), backing, flags)
        else:
            device = _open_attached(file)
        if device is not None:
            return device
    raise OSError(errno.EBUSY, f"{file} is locked by another program, or no loop device can be opened")


def _configure(number: int, backing: int, flags: int) -> int | None:
    """Returns the open device, or None if another process was faster."""
    try:
        with open(f"/dev/loop{number}", "r+b", 0) as writable:  # or else the device would be read-only
            fcntl.ioctl(writable, _CONFIGURE, _CONFIG.pack(backing, SECTOR_BYTES, flags))
            # A kernel without CONFIG_BLK_DEV_WRITE_MOUNTED mounts no device that is open for writing.
            return os.open(f"/dev/loop{number}", os.O_RDONLY)
    except OSError as error:
        if error.errno in (errno.EBUSY, errno.ENXIO, errno.ENOENT):  # it is taken, or has just been removed
            return None
        raise


def _open_attached(file: Path) -> int | None:
    wanted = file.stat()
    for link in Path("/sys/block").glob("loop*/loop/backing_file"):
        # Its directory is as another mount namespace sees it. Opening other devices would disturb their owners.
        if not read_text_or_empty(link).endswith(f"/{file.resolve().name}"):
            continue
        with suppress(OSError), open(f"/dev/{link.parent.parent.name}", "rb", 0) as device:  # it may just be detaching
            identity = _STATUS.unpack(fcntl.ioctl(device, _GET_STATUS, bytes(_STATUS.size)))
            if identity == (wanted.st_dev, wanted.st_ino):
                return os.dup(device.fileno())
    return None


def _dedicated_number() -> int:
    number = next((n for n in _DEDICATED if not _is_attached(n)), _DEDICATED[-1])
    with suppress(FileExistsError):
        _control(_ADD, number)
    return number


def _is_attached(number: int) -> bool:
    return Path(f"/sys/block/loop{number}/loop").exists()


def _number(device: int) -> int:
    """The minor number differs from it if loop devices can have partitions."""
    rdev = os.fstat(device).st_rdev
    return int(Path(f"/sys/dev/block/{os.major(rdev)}:{os.minor(rdev)}").resolve().name.removeprefix("loop"))


def _control(request: int, number: int = 0) -> int:
    with CONTROL.open("r+b", 0) as control:
        return fcntl.ioctl(control, request, number)


def _attempts() -> Iterable[object]:
    return poll_blocking(SystemClock(), POLL_SECONDS, ATTACH_SECONDS, final_attempt=False)
