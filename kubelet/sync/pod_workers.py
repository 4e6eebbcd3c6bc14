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
from kubeclient.request_errors import failures
from kubelet import metrics
from kubelet.containers.config import POD_UID, recover_pod
from kubelet.containers.resources import is_critical_pod
from kubelet.cri.client import CriError
from kubelet.cri.runtime_status import get_runtime_pod
from kubelet.pod import MIRROR_ANNOTATION, SOURCE_ANNOTATION, Pod
from kubelet.sync.container_gc import remove_pod_containers
from kubelet.sync.dependencies import KubeletDependencies
from kubelet.sync.resize_allocation import grant_resizes
from kubelet.sync.worker import EXPECTED_ERRORS, PodWorker
from kubelet.volumes.projected_files import VolumeError

log = logging.getLogger(__name__)
HOUSEKEEPING_PERIOD = 120.0


class PodWorkers:
    """Runs one worker per pod and cleans up orphaned pods. Upstream: pkg/kubelet/pod_workers.go."""

    def __init__(self, deps: KubeletDependencies, synced: asyncio.Event) -> None:
        """`synced` is set once all API pods are known. Some of `deps` depend on this object and are created later."""
        self._deps = deps
        self.workers: dict[str, PodWorker] = {}
        self._synced = synced
        #: The mirror pods in the API of this node's static pods.
        self.mirrors: dict[str, Pod] = {}
        self.mirrors_changed: Callable[[], None] = lambda: None
        self._tasks: dict[PodWorker, asyncio.Task[None]] = {}
        self._orphans: dict[str, asyncio.Task[None]] = {}
        #: Pods whose final deletion was accepted; the watch may still report them.
        self._finished: set[str] = set()

    def active_pods(self, exclude_uid: str = "") -> list[Pod]:
        """Returns the pods that count against the node's resources, except `exclude_uid`."""
        return [worker.pod for uid, worker in self.workers.items() if worker.is_active and uid != exclude_uid]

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
                annotations = {**(new.metadata.annotations or {}), SOURCE_ANNOTATION: "api"}
                new = structs.replace(new, metadata=structs.replace(new.metadata, annotations=annotations))
            self.on_change(new.uid, new)

    def on_change(self, uid: str, pod: Pod | None) -> None:
        """Dispatches an update of an API pod or static pod to its worker; `pod` is None after deletion."""
        worker = self.workers.get(uid)
        if uid in self.mirrors or (worker is None and pod is not None and pod.is_mirror):
            if pod is None:
                del self.mirrors[uid]
            else:
                is_new = uid not in self.mirrors
                self.mirrors[uid] = pod
                static_worker = self.workers.get((pod.metadata.annotations or {}).get(MIRROR_ANNOTATION, ""))
                if static_worker is not None and pod.is_mirror_of(static_worker.pod):
                    static_worker.on_mirror_update(pod, is_new=is_new)
            self.mirrors_changed()
            return
        if pod is None:
            self._finished.discard(uid)
            if worker is not None:
                worker.remove()
                self.admit_pending_resizes()
        elif worker is not None and not (worker.is_gone and pod.is_static):
            worker.update(pod)
        elif uid not in self._finished:
            # A static pod whose manifest changed or was briefly missing waits for its predecessor, which may use the
            # same files and ports.
            name, _, _ = pod.full_name.partition("(")
            same_name = [other for other in self._tasks if other.is_gone and other.pod.full_name.startswith(f"{name}(")]
            predecessors = [self._tasks[other] for other in same_name if pod.is_static and other.pod.is_static]
            if uid in self._orphans:  # its new containers and volumes would be removed with the old ones
                predecessors.append(self._orphans[uid])
            worker = self.workers[pod.uid] = PodWorker(self._deps, pod)
            self._tasks[worker] = spawn(self._run(worker, predecessors), f"pod {pod.full_name}")

    async def _run(self, worker: PodWorker, predecessors: list[asyncio.Task[None]]) -> None:
        if predecessors:
            await asyncio.wait(predecessors)
        await worker.run()
        del self._tasks[worker]
        if self.workers.get(worker.pod.uid) is worker:
            del self.workers[worker.pod.uid]
            if not worker.is_gone:
                self._finished.add(worker.pod.uid)

    def wake_pod(self, uid: str, refresh: bool = False) -> None:
        """Wakes a pod's worker after a container state change; with `refresh`, after a ConfigMap or Secret change."""
        if worker := self.workers.get(uid):
            worker.wake(refresh)

    def on_probe_result(self, uid: str) -> None:
        if worker := self.workers.get(uid):
            worker.on_probe_result()

    def admit_pending_resizes(self) -> None:
        """Retries all pending resizes. Does nothing until all pods are known, since they may need the resources."""
        if not self._synced.is_set():
            return
        deps = self._deps
        waiting = {id(worker.allocation): worker for worker in self.workers.values() if worker.has_pending_resize}
        if not waiting:
            return
        allocations = [worker.allocation for worker in waiting.values()]
        for allocation in grant_resizes(allocations, deps.resource_pool().try_reserve, deps.clock.now(), deps.events):
            waiting[id(allocation)].wake(refresh=not allocation.needs_resize)

    def wake_all(self, refresh: bool = False) -> None:
        for worker in self.workers.values():
            worker.wake(refresh)

    async def stop(self) -> None:
        """Cancels all workers; the pods keep running."""
        tasks = list(self._tasks.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def run_housekeeping(self) -> None:
        await self._synced.wait()
        for pod in filter(is_critical_pod, self.active_pods()):
            self._deps.preempt(pod)  # static pods may have been admitted before the API pods were known
        while True:
            self.admit_pending_resizes()  # allocatable may have grown
            try:
                await self._clean_up_orphans()
            except failures(*EXPECTED_ERRORS) as error:
                log.warning("housekeeping: %s", error)
            await self._deps.clock.sleep(HOUSEKEEPING_PERIOD)

    async def _clean_up_orphans(self) -> None:
        deps = self._deps
        runtime_pods: dict[str, Pod] = {}
        for sandbox in await deps.runtime.list_sandboxes():
            runtime_pods.setdefault(sandbox.labels.get(POD_UID, ""), recover_pod(sandbox.labels, {}))
        for container in await deps.runtime.list_containers():
            runtime_pods[container.labels.get(POD_UID, "")] = recover_pod(container.labels, container.annotations)
        runtime_pods.pop("", None)
        for uid, pod in (
            {uid: recover_pod({POD_UID: uid}, {}) for uid in deps.volumes.pod_uids_on_disk()} | runtime_pods
        ).items():
            if uid not in self.workers and uid not in self._orphans:
                if uid in runtime_pods:
                    metrics.ORPHANS.inc()
                    log.info("stopping orphaned pod %s", pod.full_name)
                self._orphans[uid] = spawn(self._remove_orphan(pod), f"orphan {pod.full_name}")
        known_uids = ChainMap[str, Any](self.workers, runtime_pods)  # a live view, including pods added meanwhile
        await asyncio.to_thread(_clean_up_orphaned_files, deps, known_uids)
        await deps.device_manager.release_orphaned(known_uids)
        await deps.dra_manager.release_orphaned(known_uids)

    async def _remove_orphan(self, pod: Pod) -> None:
        """Removes an orphaned pod's containers and volumes. Runs as its own task, so a hung driver blocks no others."""
        deps = self._deps
        try:
            await deps.stopper.stop_pod(pod, await get_runtime_pod(deps.runtime, pod.uid))
            await deps.volumes.tear_down(pod.uid)
            await remove_pod_containers(deps.runtime, await get_runtime_pod(deps.runtime, pod.uid))
        except (CriError, VolumeError, OSError) as error:
            log.warning("%s cannot be removed yet: %s", pod.full_name, error)
        finally:
            del self._orphans[pod.uid]


def _clean_up_orphaned_files(deps: KubeletDependencies, known_uids: Container[str]) -> None:
    if deps.settings.pod_log_dir.is_dir():
        for directory in deps.settings.pod_log_dir.iterdir():
            if directory.name.rpartition("_")[2] not in known_uids and directory.name.count("_") >= 2:
                remove_tree(directory)
        for link in deps.settings.pod_log_dir.with_name("containers").glob("*.log"):
            target_dir = os.path.dirname(os.path.realpath(link))
            if link.is_symlink() and not os.path.isdir(target_dir):  # the runtime has lost the container
                link.unlink(missing_ok=True)
    for uid, path in deps.cgroups.list_pod_cgroups(deps.settings.cgroup_root).items():
        if uid not in known_uids:
            deps.cgroups.remove(path)
