"""Creates and removes folders of this node that are used as volumes, on request of the provisioner.

Requests are annotations of the Node (`kubeclient/agreements/node_folders.py`) until they are answered there, so a
restarted kubelet continues with them. Only folders inside the kubelet's own folder are touched, and their names are
those of volumes.
"""

import asyncio
import logging
import os
from collections.abc import Callable
from pathlib import Path

from apimachinery import Obj
from component_base.clock import Clock
from component_base.shared_trees import remove_tree
from kubeclient.agreements import node_folders
from kubeclient.agreements.node_folders import DISCARD, GONE, MAKE, ORDERS, PREFIX
from kubeclient.failures import failures
from kubelet.api import Api, node_path
from kubelet.volumes.mounts import Mounts, unmount_all

log = logging.getLogger(__name__)
#: Seconds until the next try if a pod still uses a folder, or an answer could not be sent.
RETRY = 5.0


class NodeFolders:
    def __init__(
        self, root: Path, node: str, api: Api, clock: Clock, mounter: Mounts, in_use: Callable[[str], bool]
    ) -> None:
        """`in_use` returns whether a pod of this node uses the folder at this path."""
        self.place = root / "node-folders"
        self._node, self._api, self._clock = node, api, clock
        self._mounter, self._in_use = mounter, in_use
        self._orders: dict[str, str] = {}
        self._busy: set[str] = set()
        self._wake = asyncio.Event()
        self._removing = asyncio.Lock()

    def told(self, node: Obj | None) -> None:
        """Called with each new state of the Node."""
        annotations = node["metadata"].get("annotations") or {} if node is not None else {}
        self._orders = {name: text for name, text in node_folders.notes(annotations).items() if text in ORDERS}
        if self._orders:
            self._wake.set()

    async def run(self) -> None:
        """Runs for ever; sleeps while there are no requests."""
        async with asyncio.TaskGroup() as group:
            while True:
                await self._wake.wait()
                self._wake.clear()
                for name, order in self._orders.items():
                    if name not in self._busy:
                        self._busy.add(name)
                        group.create_task(self._carry_out(name, order))

    async def _carry_out(self, name: str, order: str) -> None:
        """Tries until it is done and answered, or the request changes."""
        path = self.place / name
        while self._orders.get(name) == order:
            if order == MAKE:
                answer = await asyncio.to_thread(_make, path)
            else:
                async with self._removing:  # removing much data takes long, and other work needs threads, too
                    answer = await asyncio.to_thread(self._remove, path, order == DISCARD)
            try:
                if answer:
                    note = {"metadata": {"annotations": {PREFIX + name: answer}}}
                    await self._api.patch(node_path(self._node), note)
                    break
            except failures() as error:
                log.warning("cannot tell what became of volume %s, trying again in %.0f s: %s", name, RETRY, error)
            await self._clock.sleep(RETRY)
        self._busy.discard(name)
        if self._orders.get(name, order) != order:
            self._wake.set()

    def _remove(self, path: Path, only_empty: bool) -> str:
        """Returns the answer; "" while the folder is in use. Blocks."""
        if self._in_use(str(path)):
            return ""
        try:
            if only_empty:
                path.rmdir()
                return GONE
            unmount_all(self._mounter, path)
        except FileNotFoundError:
            return GONE
        except OSError as error:
            log.warning("cannot remove the folder of volume %s: %s", path.name, error)
            return GONE if only_empty else ""  # the folder contains files that we did not expect, so it is not removed
        remove_tree(path)
        return "" if path.exists() else GONE


def _make(path: Path) -> str:
    """Returns the answer. By then the folder is durable."""
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        path.mkdir(exist_ok=True)
        path.chmod(0o777)  # containers may run as any user; the parent folder keeps other users of the host out
        for folder in (path.parent, path.parent.parent):
            descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
            try:
                os.fsync(descriptor)
            finally:
                os.close(descriptor)
    except OSError as error:
        return node_folders.failed(f"cannot make a folder for the volume: {error.strerror}")
    return node_folders.made(str(path))
