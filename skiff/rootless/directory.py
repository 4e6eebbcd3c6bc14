"""The state directory of a rootless node, and how commands find it."""

import hashlib
import os
from dataclasses import dataclass
from pathlib import Path

import msgspec

from component_base.durability import atomic_write
from component_base.suggested_commands import shell_command
from skiff.errors import CommandError
from skiff.node.config.rootless import INSIDE_VARIABLE


class PublishedPort(msgspec.Struct, frozen=True):
    """A port on the host's 127.0.0.1 that leads to a Service or a pod."""

    #: Such as "service/web".
    owner: str
    namespace: str
    #: "tcp" or "udp".
    protocol: str
    #: The load balancer port, node port or hostPort.
    requested: int
    target_ip: str
    target_port: int
    #: 0 until it is published.
    host_port: int = 0


class NodeRecord(msgspec.Struct):
    """What other commands need to know about a node. A process is a PID and its `processes.start_ticks`."""

    boot_id: str = ""
    #: The command that runs the node.
    owner: tuple[int, str] = (0, "")
    #: The first process in the namespaces; set once the node is ready.
    init: tuple[int, str] = (0, "")
    apiserver_port: int = 0
    ports: list[PublishedPort] = []

    @property
    def server(self) -> str:
        return f"https://127.0.0.1:{self.apiserver_port}"


@dataclass(frozen=True)
class NodeDirectory:
    """The files of a rootless node. Some belong to subordinate IDs, and only `lifecycle.delete` can remove those."""

    path: Path

    @property
    def record_file(self) -> Path:
        """Also marks the directory as a rootless node's."""
        return self.path / "rootless.json"

    @property
    def kubeconfig(self) -> Path:
        return self.path / "kubeconfig"

    @property
    def export_command(self) -> str:
        """The shell command after which kubectl, skiffctl and skiff use this node."""
        return shell_command("export", f"KUBECONFIG={self.kubeconfig}")

    @property
    def state(self) -> Path:
        """The node's /var/lib/skiff."""
        return self.path / "state"

    @property
    def logs(self) -> Path:
        """The node's /var/log."""
        return self.path / "log"

    @property
    def cache(self) -> Path:
        """Images and build layers, which outlive a temporary cluster."""
        return self.path / "cache"

    @property
    def name(self) -> str:
        """A short name for the node's cgroups and sockets."""
        return f"skiff-{hashlib.sha256(os.fsencode(self.path)).hexdigest()[:12]}"

    def exists(self) -> bool:
        return os.path.isfile(self.record_file)

    def require_owner(self) -> None:
        """Raises CommandError unless the directory belongs to the current user."""
        if (uid := self.path.stat().st_uid) != os.geteuid():
            raise CommandError(f"{self.path} belongs to UID {uid}; only that user can manage a rootless cluster in it")

    def read(self) -> NodeRecord:
        try:
            return msgspec.json.decode(self.record_file.read_bytes(), type=NodeRecord)
        except (FileNotFoundError, msgspec.DecodeError):  # it describes processes, so a power loss may empty it
            return NodeRecord()

    def write(self, record: NodeRecord) -> None:
        with atomic_write(self.record_file, 0o600, durable=False) as file:
            file.write(msgspec.json.encode(record))


def user_directory(variable: str, default: str) -> Path:
    """Returns skiff's directory below an XDG base directory, whose `default` is relative to the home directory."""
    value = os.environ.get(variable, "")
    return (Path(value) if os.path.isabs(value) else Path.home() / default).resolve() / "skiff"


def user_cache() -> Path:
    return user_directory("XDG_CACHE_HOME", ".cache")


def temporary_nodes() -> Path:
    """Returns the parent of the numbered directories of temporary clusters, resolved as a --state-dir is."""
    return (user_cache() / "rootless").resolve()


def compose_node() -> NodeDirectory:
    """Returns the node that `skiff compose up` starts for a user without a context. It may not exist."""
    return NodeDirectory(user_directory("XDG_STATE_HOME", ".local/state") / "compose")


def compose_node_hint() -> str:
    """Returns a clause for an error about a missing cluster, which names `compose_node` if that exists."""
    node = compose_node()
    return f"; for the cluster of `skiff compose up`, run `{node.export_command}`" if node.exists() else ""


def from_kubeconfig() -> NodeDirectory | None:
    """Returns the rootless node to which $KUBECONFIG points, if it points to one. Root has none."""
    if not os.geteuid() or not (value := os.environ.get("KUBECONFIG")):
        return None
    path = Path(os.path.realpath(value))
    node = NodeDirectory(path.parent)
    return node if node.kubeconfig == path and node.exists() else None


def enclosing_node() -> NodeDirectory | None:
    """Returns the rootless node in whose namespaces this process runs, if any."""
    return NodeDirectory(Path(path)) if (path := os.environ.get(INSIDE_VARIABLE)) else None
