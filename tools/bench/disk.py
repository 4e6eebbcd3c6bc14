"""A loop-mounted filesystem whose block device counts written bytes and flushes, including the journal.

/proc/PID/io is unsuitable: recent kernels count half a megabyte for a change of a few bytes.
"""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

#: Full tables from the start: the kernel would fill them later, while we measure.
_FORMAT = ("mkfs.ext4", "-q", "-F", "-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0")


class Disk:
    def __init__(self, directory: Path, device: str) -> None:
        self.directory = directory
        self._counters = Path("/sys/block", device.rpartition("/")[2], "stat")

    def written(self) -> tuple[int, int]:
        """Bytes and flushes so far. Flushes are what a sync ends with; the journal's commits have two more."""
        fields = self._counters.read_text().split()
        return int(fields[6]) * 512, int(fields[15])


@contextmanager
def mounted(directory: Path, size: int = 1 << 30) -> Iterator[Disk | None]:
    """Mounts a new filesystem below `directory`. Yields None without root."""
    if os.geteuid() != 0:
        yield None
        return
    image = directory / "disk.img"
    with image.open("wb") as file:
        file.truncate(size)
    place = directory / "disk"
    place.mkdir()
    subprocess.run([*_FORMAT, str(image)], check=True)
    device = subprocess.run(["losetup", "-f", "--show", str(image)], check=True, capture_output=True, text=True).stdout
    try:
        subprocess.run(["mount", device.strip(), str(place)], check=True)
        try:
            yield Disk(place, device.strip())
        finally:
            subprocess.run(["umount", str(place)], check=True)
    finally:
        subprocess.run(["losetup", "-d", device.strip()], check=True)
