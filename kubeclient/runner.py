"""The loop that every controller runs in: keys in, plans out, failures retried with growing delays.

    informers ──handlers──► WorkQueue of keys ──► reconcile(key, now) -> Plan ──► Executor

A controller registers handlers that add keys (`watch`) and reads from informers. `reconcile` may get any key at any
time; if the object does not exist, there is nothing to do.
"""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any

from apimachinery.errors import StatusError
from component_base.clock import Clock
from component_base.error_isolation import ErrorIsolator
from component_base.metric_types import Counter
from kubeclient.executor import PlanExecutor, is_namespace_terminating
from kubeclient.failures import failures
from kubeclient.informer import SLICE, Informer
from kubeclient.plan import Plan
from kubeclient.workqueue import MAX_DELAY, WorkQueue

log = logging.getLogger(__name__)

RECONCILES = Counter("skiff_controller_reconciles_total", "Reconciles, by result.", ("controller", "result"))
#: If a key's last two reconciles each took longer than SLOW_SECONDS, it is delayed by COOLDOWN_FACTOR times that
#: duration. Otherwise a Service with thousands of pods would be reconciled for each pod change and starve other keys.
SLOW_SECONDS, REST_FACTOR = 0.005, 9


class BaseController:
    """The base of controllers: enqueues keys on informer events. Most subclasses override `watch`."""

    name: str
    #: The longest wait after failures, in seconds.
    max_delay = MAX_DELAY
    #: The objects whose keys are enqueued.
    followed: Informer[Any]
    #: Watches that the controller started itself. They are cancelled when its runner stops.
    running: Mapping[str, asyncio.Task[None]] = MappingProxyType({})

    def watch(self, enqueue: Callable[[str], None]) -> None:
        """Registers the event handlers that enqueue keys. Called once, before the informers run."""
        self.followed.add_key_handler(enqueue)


class Controller(BaseController, ABC):
    """Decides what to write: `reconcile` returns a plan."""

    async def prepare(self, key: str) -> None:
        """Runs before `reconcile`, for computations that would block the event loop too long."""

    @abstractmethod
    def reconcile(self, key: str, now: float) -> Plan:
        """Returns the API writes that bring an object to its desired state. Only reads informer caches. `now` is wall
        time in seconds.
        """

    def failed(self, key: str, error: StatusError) -> None:
        """Called when the apiserver rejects a planned write; the key is then requeued."""


class ImperativeController(BaseController, ABC):
    """A controller that needs more than informer caches, and so calls the API itself instead of returning a plan."""

    @abstractmethod
    async def sync(self, key: str, now: float) -> float | None:
        """Reconciles a key and returns the requeue delay in seconds, or None."""


class ControllerRunner:
    """Runs one controller with `workers` keys at a time. `run` lasts for ever; cancel it to stop."""

    def __init__(
        self, controller: Controller | ImperativeController, executor: PlanExecutor, clock: Clock, workers: int = 5
    ) -> None:
        self._controller = controller
        self._executor = executor
        self._clock = clock
        self._places = asyncio.Semaphore(workers)
        #: Seconds; see `SLOW_SECONDS`.
        self.longest_rest = 2.0
        #: For keys whose last reconcile was slow: (its duration, end of the cooldown).
        self._slow: dict[str, tuple[float, float]] = {}
        self.queue: WorkQueue[str] = WorkQueue(controller.name, clock, controller.max_delay)
        self._troubles = ErrorIsolator(controller.name, lambda key: executor.informers.complain(self.queue.add, key))
        controller.watch(self.queue.add)

    async def run(self) -> None:
        """Processes the work queue until cancelled. The informers must have synced, since partial caches lead to wrong
        writes.
        """
        try:
            async with asyncio.TaskGroup() as group:
                while True:  # a worker only exists while there are keys, so a high limit costs nothing
                    await self._places.acquire()
                    await self.queue.filled()
                    group.create_task(self._work(), name=f"{self._controller.name} worker")
                    await asyncio.sleep(0)  # it may finish all keys alone
        finally:
            self.queue.shut_down()
            for task in self._controller.running.values():
                task.cancel()

    async def _work(self) -> None:
        while len(self.queue):
            key = await self.queue.get()
            try:
                await self.process(key)
            finally:
                self.queue.done(key)
            if len(self.queue) > SLICE:  # reconciles without a request never yield
                await asyncio.sleep(0)
        self._places.release()

    async def process(self, key: str) -> None:
        """Processes one key: waits until the caches show our own writes, plans, executes, and schedules the next."""
        name = self._controller.name
        rest = self._slow[key][1] - self._clock.monotonic() if key in self._slow else 0.0
        if wait := max(rest, 0.0) or self._executor.too_early((name, key)):
            self.queue.add_after(key, wait)
            return
        try:
            again = await self._round(key)
        except failures() as error:
            self._failed(key, error)
            return
        except Exception:  # noqa: BLE001 - one bad object must not end the controller for all others
            RECONCILES.add(name, "bug")
            self._troubles.note(key)
            self.queue.add_rate_limited(key)
            return
        self._troubles.over(key)
        RECONCILES.add(name, "ok")
        self.queue.forget(key)
        if again is not None:
            self.queue.add_after(key, again)

    def _failed(self, key: str, error: Exception) -> None:
        name = self._controller.name
        if isinstance(error, StatusError) and is_namespace_terminating(error):
            # The namespace is being deleted, so there is nothing left to do for its objects.
            self.queue.forget(key)
            return
        RECONCILES.add(name, "error")
        expected = isinstance(error, StatusError) and error.reason in ("Conflict", "NotFound", "AlreadyExists")
        level = logging.DEBUG if expected else logging.WARNING
        log.log(level, "%s: error syncing %s, requeuing: %s", name, key, str(error) or type(error).__name__)
        if isinstance(error, StatusError) and isinstance(self._controller, Controller):
            with self._troubles.of(key):
                self._controller.failed(key, error)
        self.queue.add_rate_limited(key)

    async def _round(self, key: str) -> float | None:
        controller = self._controller
        identity = (controller.name, key)
        await self._executor.caught_up(identity)
        if isinstance(controller, ImperativeController):
            return await controller.sync(key, self._clock.now())
        await controller.prepare(key)
        began, (before, _) = self._clock.monotonic(), self._slow.pop(key, (0.0, 0.0))
        plan = controller.reconcile(key, self._clock.now())
        if (took := self._clock.monotonic() - began) > SLOW_SECONDS:
            self._slow = {other: one for other, one in self._slow.items() if one[1] > began - self.longest_rest}
            self._slow[key] = took, began + took + min(REST_FACTOR * min(took, before), self.longest_rest)
        if plan.apart and plan.requeue_after:  # also if one rejected object puts the key into backoff
            self.queue.add_after(key, plan.requeue_after)
        await self._executor.execute(identity, plan)
        return plan.requeue_after
