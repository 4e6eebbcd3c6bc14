"""The bundle of components that a connected backend (containerd or Docker) provides to the shim."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Protocol, TypeVar

from component_base.clock import Clock
from component_base.rpc import Code, RpcError
from cri_shim.backend import CommandBackend, ContainerBackend, ImageBackend, SandboxBackend
from cri_shim.cgroups import CgroupReader
from cri_shim.images.shared_images import SharedImages
from cri_shim.shim_context import ShimContext

T = TypeVar("T")
#: How long the shim's own start, and that of a container, waits for a runtime that is down.
RESTART_SECONDS = 60.0


class EventMonitor(Protocol):
    #: Set when running containers have been taken over.
    connected: asyncio.Event

    async def watch(self) -> None:
        """Adopts running containers, then handles the backend's events until cancelled."""


@dataclass(frozen=True, slots=True)
class RuntimeBackend:
    """A connected container runtime with all its backend components, and with its records loaded."""

    shim: ShimContext
    #: What the node reports as its runtime, and the scheme of container ids in pods.
    runtime_name: str
    #: Returns the runtime's version.
    version: Callable[[], Awaitable[str]]
    sandboxes: SandboxBackend
    containers: ContainerBackend
    commands: CommandBackend
    images: ImageBackend
    #: The command that adds an image to the node, for messages.
    load_command: str
    #: The directory with images and containers, whose free space kubelets check.
    image_root: str
    cgroups: CgroupReader
    events: EventMonitor
    #: None with Docker, whose images are not shared between nodes.
    shared_images: SharedImages | None = None
    #: Describes the running pull of an image; "" if there is none.
    pull_progress: Callable[[str], str] | None = None
    #: Checks the images that were stored before this start. None with Docker, which verifies all layers.
    check_images: Callable[[], Awaitable[None]] | None = None


async def retry_while_unavailable(call: Callable[[], Awaitable[T]], clock: Clock, timeout: float) -> T:
    """Retries a runtime call on UNAVAILABLE or DEADLINE_EXCEEDED; raises the last error after `timeout` seconds."""
    deadline = clock.monotonic() + timeout
    while True:
        try:
            return await call()
        except RpcError as error:
            if error.code not in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED) or clock.monotonic() > deadline:
                raise
        await clock.sleep(0.1)
