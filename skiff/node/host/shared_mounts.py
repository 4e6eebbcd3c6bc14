"""Makes the kubelet's directory a shared mount. Storage drivers run in pods, and what they mount there for other pods
must reach the host.

Hosts with systemd share all their mounts already; others, and containers, often do not.
"""

import logging
from contextlib import suppress
from pathlib import Path

from component_base import mount_table, subprocesses
from skiff.node.config.settings import Layout
from skiff.node.host import created_resources

log = logging.getLogger(__name__)


def mount_commands(directory: Path, mountinfo: str) -> list[list[str]]:
    """Returns the commands that make `directory` a shared mount.

    Empty if it already is, or if they would hide mounts below it; a later start then retries.
    """
    _, options = mount_table.find_mount(str(directory), mountinfo)
    if any(option.startswith("shared:") for option in options) or mount_table.mount_points_under(
        str(directory), mountinfo
    ):
        return []
    return [["mount", "--bind", str(directory), str(directory)], ["mount", "--make-rshared", str(directory)]]


def make_shared(layout: Layout) -> None:
    directory = layout.kubelet.resolve()
    for command in mount_commands(directory, mount_table.read()):
        with suppress(OSError):  # the node must also start with a full disk
            created_resources.add(layout, created_resources.MOUNT, str(directory))
        result = subprocesses.run(command, check=False, capture_output=True, text=True)
        if result.returncode != 0:
            log.warning("pods with storage drivers will not start: %s: %s", " ".join(command), result.stderr.strip())
            return
