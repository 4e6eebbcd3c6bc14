"""The interfaces that a runtime backend (`containerd/`, `docker/`) implements. All methods raise RpcError."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from cri_shim.images.image_catalog import ImageInfo
from cri_shim.images.registry_types import Credentials
from cri_shim.records import ContainerRecord, SandboxRecord
from cri_shim.streaming.channels import CommandChannels
from skiff_pb.cri import runtime_pb2 as cri


@dataclass(frozen=True, slots=True)
class ContainerCreateRequest:
    """A CreateContainer request with its sandbox and image resolved. It joins the PID namespace of `target`."""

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
        """Stops logging. `remove` means that the container has exited, so no state is kept for a shim restart."""


class SandboxBackend(Protocol):
    """Manages a sandbox's namespaces and its pause container. On containerd, most pods need no pause container."""

    async def create(self, record: SandboxRecord, config: cri.PodSandboxConfig) -> None:
        """Creates a sandbox, and sets the record's ID and `netns`. The record is saved first, so a crash
        leaks nothing.
        """

    async def start(self, record: SandboxRecord) -> None:
        """Starts the pause container if it does not run yet, and sets `pid`; or sets `pinned` if there is none."""

    async def stop(self, sandbox_id: str) -> None:
        """Kills the pause container and waits for it to exit; succeeds if there is none."""

    async def delete(self, sandbox_id: str) -> None: ...


class ContainerBackend(Protocol):
    async def create(self, record: ContainerRecord, request: ContainerCreateRequest) -> None:
        """Creates a container, sets the record's ID and user, and saves it.

        Also raises ValueError or OSError for an invalid config.
        """

    async def start(self, record: ContainerRecord) -> OutputLogger:
        """Starts the container's process and sets `pid`."""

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
        """Returns bytes and inodes of the writable layer."""


class CommandBackend(Protocol):
    async def execute(
        self, record: ContainerRecord, command: Sequence[str], channels: CommandChannels, *, tty: bool
    ) -> int:
        """Runs another process in the container and returns its exit code. A cancellation kills it."""

    async def attach(self, record: ContainerRecord, channels: CommandChannels, log_offset: int = -1) -> None:
        """Attaches a client to the container's main process until either side closes.

        `log_offset` is how many bytes of the log the client has already read; -1 if unknown.
        """


class ImageBackend(Protocol):
    async def list(self) -> Sequence[ImageInfo]: ...

    async def find(self, text: str) -> ImageInfo | None:
        """Finds an image by ID, ID prefix, or any form of its name. Raises ValueError."""

    async def pull(self, name: str, credentials: Credentials | None) -> str:
        """Pulls an image and returns its ID. Also raises ValueError or RegistryError."""

    async def remove(self, image: ImageInfo) -> None:
        """Removes all names of the image. Containers that use it keep running."""

    async def disk_usage(self) -> tuple[int, int]:
        """Returns bytes and inodes of all images and writable layers."""
