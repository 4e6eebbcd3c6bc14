"""All pods of the node: one worker for each, woken by the API's watch, the runtime's events, probes and changed
objects.

Also cleans up: containers, volumes, logs and cgroups of pods that neither the API nor a worker knows are removed, e.g.
if pods were deleted while the kubelet was down.
"""

import asyncio
import logging
import os
from collections import ChainMap
from collections.abc import Callable, Container
from typing import Any

from msgspec import structs

from component_base.safe_paths import remove_tree
from component_base.tasks import spawn
from kubeclient.failures import failures
from kubelet import metrics
from kubelet.containers.config import POD_UID, recover_pod
from kubelet.containers.resources import is_critical
from kubelet.cri.client import CriError
from kubelet.cri.runtime_status import observe_pod
from kubelet.pod import MIRROR_ANNOTATION, SOURCE_ANNOTATION, Pod
from kubelet.sync.allocation import grant_resizes
from kubelet.sync.container_gc import remove_all
from kubelet.sync.dependencies import KubeletDependencies
from kubelet.sync.worker import EXPECTED, PodWorker
from kubelet.volumes.payload import VolumeError

log = logging.getLogger(__name__)
HOUSEKEEPING = 120.0


class PodWorkers:
    """Runs one worker per pod and cleans up orphaned pods. Upstream: pkg/kubelet/pod_workers.go."""

    def __init__(self, parts: KubeletDependencies, synced: asyncio.Event) -> None:
        """`synced` is set once all API pods are known. Some of `deps` depend on this object and are created later."""
        self._parts = parts
        self.workers: dict[str, PodWorker] = {}
        self._synced = synced
        #: The mirror pods in the API of this node's static pods.
        self.mirrors: dict[str, Pod] = {}
        self.mirrors_changed: Callable[[], None] = lambda: None
        self._tasks: dict[PodWorker, asyncio.Task[None]] = {}
        self._orphans: dict[str, asyncio.Task[None]] = {}
        #: Pods whose final deletion was accepted; the watch may still report them.
        self._finished: set[str] = set()

    def counted(self, besides: str = "") -> list[Pod]:
        """Returns the pods that count against the node's resources, except `exclude_uid`."""
        return [worker.pod for uid, worker in self.workers.items() if worker.counts and uid != besides]

    def find(self, namespace: str, name: str, uid: str = "") -> PodWorker | None:
        """Returns a pod's worker, preferring the current pod over a terminating predecessor of the same name."""
        found = None
        for worker in self.workers.values():
            meta = worker.pod.metadata
            if (meta.namespace, meta.name) == (namespace, name) and uid in ("", meta.uid):
                found = worker
                if not worker.is_gone:
                    break
        return found

    def on_api_change(self, old: Pod | None, new: Pod | None) -> None:
        """Handles a pod informer event. A pod replaced by another of the same name counts as deleted."""
        if old is not None and (new is None or new.uid != old.uid):
            self.on_change(old.uid, None)
        if new is not None:
            if new.is_static and not new.is_mirror:  # spoofed annotation: static pods bypass most checks
                own = {**(new.metadata.annotations or {}), SOURCE_ANNOTATION: "api"}
                new = structs.replace(new, metadata=structs.replace(new.metadata, annotations=own))
            self.on_change(new.uid, new)

    def on_change(self, uid: str, pod: Pod | None) -> None:
        """Dispatches an update of an API pod or static pod to its worker; `pod` is None after deletion."""
        worker = self.workers.get(uid)
        if uid in self.mirrors or (worker is None and pod is not None and pod.is_mirror):
            if pod is None:
                del self.mirrors[uid]
            else:
                fresh = uid not in self.mirrors
                self.mirrors[uid] = pod
                static = self.workers.get((pod.metadata.annotations or {}).get(MIRROR_ANNOTATION, ""))
                if static is not None and pod.is_mirror_of(static.pod):
                    static.mirrored(pod, made_anew=fresh)
            self.mirrors_changed()
            return
        if pod is None:
            self._finished.discard(uid)
            if worker is not None:
                worker.remove()
                self.grant_resizes()
        elif worker is not None and not (worker.is_gone and pod.is_static):
            worker.update(pod)
        elif uid not in self._finished:
            # A static pod whose manifest changed or was briefly missing waits for its predecessor, which may use the
            # same files and ports.
            name, _, _ = pod.full_name.partition("(")
            same = [one for one in self._tasks if one.is_gone and one.pod.full_name.startswith(f"{name}(")]
            before = [self._tasks[one] for one in same if pod.is_static and one.pod.is_static]
            if uid in self._orphans:  # its new containers and volumes would be removed with the old ones
                before.append(self._orphans[uid])
            worker = self.workers[pod.uid] = PodWorker(self._parts, pod)
            self._tasks[worker] = spawn(self._run(worker, before), f"pod {pod.full_name}")

    async def _run(self, worker: PodWorker, before: list[asyncio.Task[None]]) -> None:
        if before:
            await asyncio.wait(before)
        await worker.run()
        del self._tasks[worker]
        if self.workers.get(worker.pod.uid) is worker:
            del self.workers[worker.pod.uid]
            if not worker.is_gone:
                self._finished.add(worker.pod.uid)

    def changed(self, uid: str, refresh: bool = False) -> None:
        """Wakes a pod's worker after a container state change; with `refresh`, after a ConfigMap or Secret change."""
        if worker := self.workers.get(uid):
            worker.wake(refresh)

    def probed(self, uid: str) -> None:
        if worker := self.workers.get(uid):
            worker.probed()

    def grant_resizes(self) -> None:
        """Retries all pending resizes. Does nothing until all pods are known, since they may need the resources."""
        if not self._synced.is_set():
            return
        parts = self._parts
        waiting = {id(worker.allocation): worker for worker in self.workers.values() if worker.may_grow}
        if not waiting:
            return
        allocations = [worker.allocation for worker in waiting.values()]
        for changed in grant_resizes(allocations, parts.room().give, parts.clock.now(), parts.events):
            waiting[id(changed)].wake(refresh=not changed.is_due)

    def wake_all(self, refresh: bool = False) -> None:
        for worker in self.workers.values():
            worker.wake(refresh)

    async def stop(self) -> None:
        """Cancels all workers; the pods keep running."""
        tasks = list(self._tasks.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def housekeep(self) -> None:
        await self._synced.wait()
        for pod in filter(is_critical, self.counted()):
            self._parts.preempt(pod)  # static pods may have been admitted before the API pods were known
        while True:
            self.grant_resizes()  # allocatable may have grown
            try:
                await self._sweep()
            except failures(*EXPECTED) as error:
                log.warning("housekeeping: %s", error)
            await self._parts.clock.sleep(HOUSEKEEPING)

    async def _sweep(self) -> None:
        parts = self._parts
        held: dict[str, Pod] = {}
        for sandbox in await parts.runtime.list_sandboxes():
            held.setdefault(sandbox.labels.get(POD_UID, ""), recover_pod(sandbox.labels, {}))
        for container in await parts.runtime.list_containers():
            held[container.labels.get(POD_UID, "")] = recover_pod(container.labels, container.annotations)
        held.pop("", None)
        for uid, pod in ({uid: recover_pod({POD_UID: uid}, {}) for uid in parts.volumes.present()} | held).items():
            if uid not in self.workers and uid not in self._orphans:
                if uid in held:
                    metrics.ORPHANS.add()
                    log.info("stopping orphaned pod %s", pod.full_name)
                self._orphans[uid] = spawn(self._remove_orphan(pod), f"orphan {pod.full_name}")
        known = ChainMap[str, Any](self.workers, held)  # a live view, including pods added meanwhile
        await asyncio.to_thread(_sweep_files, parts, known)
        await parts.devices.release_unknown(known)
        await parts.claims.release_unknown(known)

    async def _remove_orphan(self, pod: Pod) -> None:
        """Removes an orphaned pod's containers and volumes. Runs as its own task, so a hung driver blocks no others."""
        parts = self._parts
        try:
            await parts.stopper.stop_pod(pod, await observe_pod(parts.runtime, pod.uid))
            await parts.volumes.tear_down(pod.uid)
            await remove_all(parts.runtime, await observe_pod(parts.runtime, pod.uid))
        except (CriError, VolumeError, OSError) as error:
            log.warning("%s cannot be removed yet: %s", pod.full_name, error)
        finally:
            del self._orphans[pod.uid]


def _sweep_files(parts: KubeletDependencies, known: Container[str]) -> None:
    if parts.settings.pod_log_dir.is_dir():
        for directory in parts.settings.pod_log_dir.iterdir():
            if directory.name.rpartition("_")[2] not in known and directory.name.count("_") >= 2:
                remove_tree(directory)
        for link in parts.settings.pod_log_dir.with_name("containers").glob("*.log"):
            its_folder = os.path.dirname(os.path.realpath(link))
            if link.is_symlink() and not os.path.isdir(its_folder):  # the runtime has lost the container
                link.unlink(missing_ok=True)
    for uid, path in parts.cgroups.pods(parts.settings.cgroup_root).items():
        if uid not in known:
            parts.cgroups.remove(path)
