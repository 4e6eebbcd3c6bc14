"""Allocates host UID and GID ranges for IDs 0 to 65535 of pods with `hostUsers: false`.

Upstream: pkg/kubelet/userns.
"""

import secrets
from pathlib import Path

from kubelet.containers.config_inputs import ConfigError
from skiff_pb.cri import runtime_pb2 as cri

LENGTH = 65536
#: (first ID, count): all IDs except the host's range and the last range, which the kernel rejects. Entries for user
#: `kubelet` in /etc/subuid and /etc/subgid override it.
DEFAULT = (LENGTH, 2**32 - 2 * LENGTH)


def allocate_user_namespace(pods: Path, uid: str, etc: Path = Path("/etc")) -> cri.UserNamespace:
    """Returns the pod's exclusive ID mapping, allocating it on first use.

    It is persisted in the pod's directory under `pods_dir`. Raises ConfigError.
    """
    # After a power cut, a file may be empty; its pod has no containers then.
    taken = {file.parent.name: int(text) for file in pods.glob("*/userns") if (text := file.read_text()).isdecimal()}
    if uid not in taken:
        first, count = _subordinate_range(etc / "subuid")
        if (first, count) != _subordinate_range(etc / "subgid") or first % LENGTH or not first:
            raise ConfigError(
                f"{etc}/subuid and subgid must give `kubelet` the same range, from a multiple of {LENGTH}"
            )
        free = tuple(set(range(first, first + count - LENGTH + 1, LENGTH)).difference(taken.values()))
        if not free:
            raise ConfigError("could not find an empty slot to allocate a user namespace")
        taken[uid] = secrets.choice(free)  # random, so reuse on this or another node is unlikely
        (pods / uid).mkdir(parents=True, exist_ok=True)
        (pods / uid / "userns").write_text(str(taken[uid]))
    ids = [cri.IDMapping(container_id=0, host_id=taken[uid], length=LENGTH)]
    return cri.UserNamespace(mode=cri.POD, uids=ids, gids=ids)


def _subordinate_range(file: Path) -> tuple[int, int]:
    lines = file.read_text().splitlines() if file.exists() else []
    found = (line.split(":") for line in lines if line.count(":") == 2)
    return next(((int(first), int(count)) for name, first, count in found if name == "kubelet"), DEFAULT)
