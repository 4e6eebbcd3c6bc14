"""The shim's records of sandboxes and containers, as MessagePack. The backend stores them."""

import logging
from pathlib import Path

import msgspec

from component_base.durability import atomic_write
from component_base.rpc import Code, RpcError
from component_base.tasks import to_thread_shielded
from skiff_pb.cri import runtime_pb2 as cri

KIND_LABEL = "skiff.dev/kind"
SANDBOX_LABEL = "skiff.dev/sandbox"


class SandboxRecord(msgspec.Struct, kw_only=True):
    id: str
    config: bytes
    runtime_handler: str = ""
    created_at: int = 0
    netns: str = ""
    ips: list[str] = []
    network_list: str = ""
    #: The bundled network's own list, if `network_list` extends it with Multus or chained plugins.
    bundled_list: str = ""
    cni_result: str = ""
    stopped: bool = False
    #: The PID of the pause container; 0 if there is none, or until the sandbox is complete.
    pid: int = 0
    #: Without a pause container: where the pod's namespaces are pinned, by their names in /proc/PID/ns.
    pinned: dict[str, str] = {}

    def pod_config(self) -> cri.PodSandboxConfig:
        return cri.PodSandboxConfig.FromString(self.config)

    def namespace(self, kind: str) -> str:
        """Returns the path of a Linux namespace of this sandbox.

        `kind` is an entry of /proc/PID/ns, such as "net" or "ipc"; see namespaces(7). If the pod shares that namespace
        with the host, the path refers to the host's.
        """
        return self.pinned.get(kind) or f"/proc/{self.pid or 1}/ns/{kind}"


class ContainerRecord(msgspec.Struct, kw_only=True):
    id: str
    sandbox_id: str
    config: bytes
    image_ref: str = ""
    image_id: str = ""
    log_path: str = ""
    stop_signal: str = ""
    uid: int = 0
    gid: int = 0
    groups: list[int] = []
    created_at: int = 0
    started_at: int = 0
    #: When its process exited. It counts as finished once its output is drained and its task is deleted.
    exited_at: int = 0
    finished_at: int = 0
    exit_code: int = 0
    reason: str = ""
    message: str = ""
    oom_killed: bool = False
    pid: int = 0

    def container_config(self) -> cri.ContainerConfig:
        return cri.ContainerConfig.FromString(self.config)

    @property
    def log_path_depth(self) -> int:
        """The number of trailing log path components that the kubelet created, from the pod's log directory down."""
        return self.container_config().log_path.strip("/").count("/") + 2

    @property
    def state(self) -> cri.ContainerState:
        if self.finished_at:
            return cri.CONTAINER_EXITED
        return cri.CONTAINER_RUNNING if self.started_at else cri.CONTAINER_CREATED


Record = SandboxRecord | ContainerRecord

SANDBOX_SUFFIX, CONTAINER_SUFFIX, TEMP_SUFFIX = ".sandbox", ".container", ".part"
logger = logging.getLogger(__name__)


class ContainerRecordFiles:
    """Stores one file per sandbox and container under `root`, the shim's persistent directory.

    A file costs a fraction of a change in containerd's metadata, which is serialized and syncs twice. Files are not
    fsynced: after a power failure the containers are dead anyway, and those whose records are lost are removed at the
    next start.
    """

    def __init__(self, root: str) -> None:
        self._directory = Path(root, "records")

    async def load(self) -> list[Record]:
        """Loads all records. Each backend also removes its containers that have no record."""
        raise NotImplementedError

    def read(self) -> list[Record]:
        """Reads all records and deletes incomplete files, so call it before anything is saved. Blocks."""
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        loaded: list[Record] = []
        for path in self._directory.iterdir():
            try:
                if path.suffix == SANDBOX_SUFFIX:
                    loaded.append(msgspec.msgpack.decode(path.read_bytes(), type=SandboxRecord))
                elif path.suffix == CONTAINER_SUFFIX:
                    loaded.append(msgspec.msgpack.decode(path.read_bytes(), type=ContainerRecord))
                elif path.suffix == TEMP_SUFFIX:  # the shim was killed while it wrote
                    path.unlink()
            except msgspec.MsgspecError as error:
                logger.warning("%s is not readable, so it is removed with its container: %s", path, error)
                path.unlink()
        return loaded

    async def save(self, record: Record) -> None:
        """Writes a record atomically. The caller must not save the same record concurrently."""
        path = (
            self._directory / f"{record.id}{SANDBOX_SUFFIX if isinstance(record, SandboxRecord) else CONTAINER_SUFFIX}"
        )
        try:
            # The filesystem may be busy with writing its journal.
            await to_thread_shielded(_write_atomically, path, msgspec.msgpack.encode(record))
        except OSError as error:
            raise RpcError(Code.UNKNOWN, f"{path} cannot be written: {error.strerror}") from error

    def remove(self, record_id: str) -> None:
        for suffix in (SANDBOX_SUFFIX, CONTAINER_SUFFIX):
            (self._directory / f"{record_id}{suffix}").unlink(missing_ok=True)

    def has(self, record_id: str) -> bool:
        return any((self._directory / f"{record_id}{suffix}").exists() for suffix in (SANDBOX_SUFFIX, CONTAINER_SUFFIX))


def _write_atomically(path: Path, data: bytes) -> None:
    with atomic_write(path, 0o600, durable=False) as file:
        file.write(data)
