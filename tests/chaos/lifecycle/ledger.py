"""An application with two volumes that moves between hosts, and the judge of its data. It asks skiff nothing.

Each container leaves a directory outside the hosts' disks: what it found in its volumes, and what it has fsynced since.
It must have found all that earlier containers ever fsynced. An empty copy, a superseded copy and a second writer each
break that rule. Times are seconds since the boot of this machine, which all hosts share.
"""

import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from apimachinery import Obj
from tests.chaos.lifecycle.workload import IMAGE, ViolationError

NAMESPACE = "roaming"
VOLUMES = ("a", "b")
CLAIMS = {volume: f"{volume}-app-0" for volume in VOLUMES}
#: Each record goes to a, and then to b. `payload` never changes, and `churn` gives each round something to copy.
SCRIPT = """
read id < /proc/sys/kernel/random/uuid
id=${id%%-*} n=1
read now rest < /proc/uptime
trap 'stop=1' TERM
busybox mkdir /ledger/$id /ledger/$id/a /ledger/$id/b
for volume in a b; do
  [ -f /$volume/payload ] || dd if=/dev/urandom of=/$volume/payload bs=128k count=1 conv=fsync
  busybox cp /$volume/payload /$volume/records /ledger/$id/$volume
done
echo started $now > /ledger/$id/events
append() { printf '\\n%s\\n' $id.$n. >> $1 && dd if=/dev/null of=$1 conv=notrunc,fsync; }
while true; do
  last=$stop
  dd if=/dev/urandom of=/a/churn bs=128k count=1 conv=notrunc
  if append /a/records && append /b/records; then
    read now rest < /proc/uptime
    echo $id.$n. $now >> /ledger/$id/events
    n=$((n + 1))
  fi
  [ -z "$last" ] || exit 0
  sleep 0.5
done 2> /dev/null
"""


def stateful_set(nodes: Sequence[str], storage_class: str) -> Obj:
    """Returns the application, which may run on these nodes."""
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in (*VOLUMES, "ledger")]
    terms = [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": nodes}]}]
    pod = {
        "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}},
        # The kubelet would take $$ and $(NAME) in a command for its own syntax.
        "containers": [
            {"name": "app", "image": IMAGE, "command": ["sh", "-c", SCRIPT.replace("$", "$$")], "volumeMounts": mounts}
        ],
        "volumes": [{"name": "ledger", "hostPath": {"path": "/var/log/ledger", "type": "DirectoryOrCreate"}}],
    }
    size = {"requests": {"storage": "10Mi"}}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": size, "storageClassName": storage_class}
    metadata = {"name": "app"}
    spec = {
        "selector": {"matchLabels": metadata},
        "template": {"metadata": {"labels": metadata}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": name}, "spec": claim} for name in VOLUMES],
    }
    return {"metadata": metadata, "spec": spec}


def now() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def from_epoch(seconds: float) -> float:
    return seconds - time.time() + now()


def read_records(copy: Path) -> set[str]:
    """Returns the complete records in a copy of a volume."""
    text = (copy / "records").read_text(errors="replace") if (copy / "records").exists() else ""
    return {record for record in text.split() if record.count(".") == 2}


@dataclass(frozen=True)
class Container:
    started: float
    host: str
    #: Has a copy of each volume as it was at the start.
    directory: Path
    #: When each record was durable in both volumes.
    synced: Mapping[str, float]


@dataclass(frozen=True)
class AcceptedLoss:
    """At the time `chosen`, the owner gave up what the containers until then write to `volumes` after `since`."""

    since: float
    chosen: float
    volumes: Collection[str] = VOLUMES


class Ledger:
    """Reads HOST/ledger below `directory`. The checks raise ViolationError."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.losses: list[AcceptedLoss] = []

    def containers(self) -> list[Container]:
        """Returns all that have started, oldest first."""
        found = []
        for path in self._directory.glob("*/ledger/*/events"):
            events = {name: float(at) for name, at in map(str.split, path.read_text().split("\n")[:-1])}
            if events:
                found.append(Container(events.pop("started"), path.parents[2].name, path.parent, events))
        return sorted(found, key=lambda container: container.started)

    def writing_host(self, since: float) -> str:
        """Returns the host of the newest container if that has written since then, or ""."""
        newest = self.containers()[-1:]
        return newest[0].host if newest and max(newest[0].synced.values(), default=0) > since else ""

    def check(self) -> None:
        """Checks what each container has found."""
        containers = self.containers()
        for index, container in enumerate(containers[1:], 1):
            title = f"container {container.directory.name} on {container.host} has started on"
            for volume in VOLUMES:
                required = self._required(containers[:index], volume, container.started)
                _compare(f"{title} a copy", container.directory / volume, volume, required, containers[0])
            previous = containers[index - 1]
            first, second = (read_records(container.directory / name) & previous.synced.keys() for name in VOLUMES)
            losses = [loss for loss in self.losses if previous.started < loss.chosen < container.started]
            if (second - first or len(first - second) > 1) and all(loss.volumes == VOLUMES for loss in losses):
                raise ViolationError(f"{title} volumes of different moments")

    def check_copy(self, title: str, copy: Path, volume: str, moment: float) -> None:
        """Checks that a copy has all that the volume had at a moment."""
        containers = self.containers()
        required = [record for record, at in self._required(containers, volume, moment).items() if at < moment]
        _compare(title, copy, volume, required, containers[0])

    def _required(self, writers: Sequence[Container], volume: str, moment: float) -> dict[str, float]:
        required: dict[str, float] = {}
        for writer in writers:
            losses = (loss for loss in self.losses if volume in loss.volumes and writer.started < loss.chosen < moment)
            limit = min((loss.since for loss in losses), default=float("inf"))
            required |= {record: at for record, at in writer.synced.items() if at < limit}
        return required


def _compare(title: str, copy: Path, volume: str, required: Collection[str], first: Container) -> None:
    if lost := set(required) - read_records(copy):
        raise ViolationError(
            f"{title} of volume {volume} that lacks {len(lost)} of {len(required)} fsynced records, such as {min(lost)}"
        )
    payload = copy / "payload"
    if not payload.exists() or payload.read_bytes() != (first.directory / volume / "payload").read_bytes():
        raise ViolationError(f"{title} of volume {volume} that lacks its first file")
