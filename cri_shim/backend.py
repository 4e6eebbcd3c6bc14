"""The interfaces that a runtime backend (`containerd/`, `docker/`) implements. All methods raise RpcError."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from cri_shim.images.image_catalog import ImageInfo
from cri_shim.images.registry_types import RegistryCredentials
from cri_shim.records import ContainerRecord, SandboxRecord
from cri_shim.streaming.channels import CommandChannels
from skiff_pb.cri import runtime_pb2 as cri


@dataclass(frozen=True, slots=True)
class ContainerCreateRequest:
    """A CRI CreateContainer request with its sandbox and image resolved.

    If the `target` field is set, the new container joins that container's PID namespace.
    """

    sandbox: SandboxRecord
    config: cri.ContainerConfig
    sandbox_config: cri.PodSandboxConfig
    image: ImageInfo
    target: ContainerRecord | None


class OutputLogger(Protocol):
    """Writes a running container's output to its log file."""

    def reopen_log(self) -> None: ...

    async def wait_drained(self) -> None:
        """Waits until an exited container's output is in the log, or no more seems to arrive."""

    def close(self, *, remove: bool = False) -> None:
        """Stops copying a container's output to its log.

        Pass `remove` if the container has exited, so that no state is kept for a shim restart.
        """


class SandboxBackend(Protocol):
    """Manages a sandbox's namespaces and its pause container. On containerd, most pods need no pause container."""

    async def create(self, record: SandboxRecord, config: cri.PodSandboxConfig) -> None:
        """Creates a pod sandbox and stores its ID and network namespace path in `record`.

        The record is saved first, so that a crash leaks nothing.
        """

    async def start(self, record: SandboxRecord) -> None:
        """Starts a pod sandbox's pause container, unless it is already running, and stores its PID in `record.pid`.

        For a sandbox without a pause container, sets `record.pinned` instead: its namespaces are kept alive by bind
        mounts.
        """

    async def stop(self, sandbox_id: str) -> None:
        """Kills the pause container and waits for it to exit; succeeds if there is none."""

    async def delete(self, sandbox_id: str) -> None: ...


class ContainerBackend(Protocol):
    async def create(self, record: ContainerRecord, request: ContainerCreateRequest) -> None:
        """Creates a container, stores its ID and user in `record`, and saves the record.

        Raises RpcError, or ValueError or OSError for an invalid config.
        """

    async def start(self, record: ContainerRecord) -> OutputLogger:
        """Starts a container's process and stores its PID in `record.pid`.

        Returns the logger that writes its output to the log file.
        """

    async def signal(self, container_id: str, signum: int) -> None:
        """Sends a signal to a container. Succeeds if the process has just exited or does not exist."""

    async def release(self, container_id: str) -> None:
        """Frees the runtime resources of an exited process."""

    async def delete(self, record: ContainerRecord) -> None: ...

    async def update_resources(self, record: ContainerRecord, resources: Mapping[str, Any]) -> None:
        """Updates a container's limits; `resources` is an OCI spec's `linux.resources`."""

    async def spec(self, container_id: str) -> Mapping[str, Any]:
        """Returns the backend's description of a container, for verbose status output."""

    async def disk_usage(self, container_id: str) -> tuple[int, int]:
        """Returns the disk usage of a container's writable layer as (bytes, inodes)."""


class CommandBackend(Protocol):
    async def execute(
        self, record: ContainerRecord, command: Sequence[str], channels: CommandChannels, *, tty: bool
    ) -> int:
        """Runs another process in the container and returns its exit code. A cancellation kills it."""

    async def attach(self, record: ContainerRecord, channels: CommandChannels, log_offset: int = -1) -> None:
        """Attaches a client to a container's main process, until the client or the container closes the streams.

        `log_offset` is how many bytes of the container's log the client has already read; -1 if unknown.
        """


class ImageBackend(Protocol):
    async def list(self) -> Sequence[ImageInfo]: ...

    async def find(self, text: str) -> ImageInfo | None:
        """Finds an image by ID, ID prefix, or any form of its name. Raises ValueError."""

    async def pull(self, name: str, credentials: RegistryCredentials | None) -> str:
        """Pulls a container image and returns its ID. Raises ValueError, RegistryError or RpcError."""

    async def remove(self, image: ImageInfo) -> None:
        """Removes all names of the image. Containers that use it keep running."""

    async def disk_usage(self) -> tuple[int, int]:
        """Returns the disk usage of all images and containers' writable layers as (bytes, inodes)."""
