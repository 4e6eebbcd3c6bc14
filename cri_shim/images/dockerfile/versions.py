"""What each version of buildah can do. 1.28, 1.39 and 1.43 are tested; other numbers may be inexact."""

import re

Version = tuple[int, ...]
HERE_DOCUMENTS = (1, 35)
DISCARDS_WRITES_TO_MOUNTS = (1, 39)
KEEPS_MOUNT_TARGETS = (1, 39)
#: Earlier versions lack security fixes for `RUN --mount`.
TRIGGER_MOUNTS = (1, 39)
REMOVES_MOUNT_PARENTS = (1, 41)
COPY_LINK = (1, 41)
SECRET_VARIABLES = (1, 44)
#: The first version with each flag, and what to write for earlier ones.
FLAGS = {
    "--checksum": ((1, 33), "check the file with RUN sha256sum"),
    "--exclude": ((1, 38), "use .dockerignore"),
    "--network": ((1, 30), "remove the flag"),
    "--parents": ((1, 40), "copy each directory by itself"),
    "--start-interval": ((1, 37), "remove the flag"),
}
HOW_TO_UPGRADE = (
    "skiff's .deb and tarball for amd64 include buildah 1.43. "
    "Or run `micromamba create -p ~/buildah -c conda-forge buildah`, and link ~/buildah/bin/buildah into /usr/local/bin"
)


def parse_version(text: str) -> Version:
    """Returns the major and minor version in the output of `buildah --version`."""
    return tuple(int(number) for number in re.findall(r"\d+", text)[:2])


def format_version(version: Version) -> str:
    return ".".join(map(str, version))
