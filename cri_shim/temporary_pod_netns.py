"""Attaches a temporary network namespace to the pod network, so that a test sees the network as a pod does."""

import asyncio
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TypeVar

from contracts.cni_chaining import BUNDLED_FILE
from cri_shim import linux_syscalls
from cri_shim.cni import CniAttachment, CniClient, CniError, load_network_file, pod_ips

T = TypeVar("T")
#: Constant, so that the next test releases the address of one that was killed.
CONTAINER_ID = "skiff-connectivity-test"


@dataclass(frozen=True, slots=True)
class TemporaryPodNetns:
    """A temporary network namespace attached to the pod network, used to test connectivity as a pod sees it."""

    path: str
    ips: list[str]

    async def run(self, work: Callable[[], T]) -> T:
        """Runs the blocking function `work` in a thread inside this network namespace, and returns its result."""
        return await linux_syscalls.in_netns(self.path, work)


@asynccontextmanager
async def attach_temporary_pod_netns(conf_dir: Path, bin_dir: Path) -> AsyncIterator[TemporaryPodNetns]:
    """Creates a temporary network namespace, attaches it to the bundled pod network through CNI, and yields it.

    A node can have only one at a time. Raises OSError, also if a CNI plugin fails.
    """
    cni = CniClient([str(bin_dir)])
    descriptor = await linux_syscalls.anonymous_netns()
    attachment = CniAttachment(CONTAINER_ID, f"/proc/{os.getpid()}/fd/{descriptor}", "eth0", {"IgnoreUnknown": "1"}, {})
    try:
        network = await asyncio.to_thread(load_network_file, str(conf_dir / BUNDLED_FILE))
        await cni.delete(network, replace(attachment, netns=""), None)
        result = await cni.add(network, attachment)
        try:
            yield TemporaryPodNetns(attachment.netns, pod_ips(result))
        finally:
            with suppress(CniError):  # the next test repeats it
                await cni.delete(network, attachment, result)
    except CniError as error:
        raise OSError(str(error)) from error
    finally:
        os.close(descriptor)
