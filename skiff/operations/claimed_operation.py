"""A coordinator's claim on an operation, such as a backup. Each write to the object checks that it still has it."""

import asyncio
import secrets
from collections.abc import Awaitable
from contextlib import suppress
from typing import Any, Generic, TypeVar

import httpx
import msgspec
from msgspec.structs import replace

from apimachinery import Obj, timestamps
from apimachinery.errors import StatusError
from component_base.suggested_commands import shell_command
from component_base.tasks import wait_for_first
from contracts import storage_operations as api
from contracts.storage_operations import AnyOperation, OperationStatus, Phase
from contracts.volume_records import JsonStruct
from kubeclient.rest import JSON_PATCH, MERGE_PATCH
from skiff.errors import CommandError
from skiff.node.membership import node_versions
from skiff.operations.cluster import Cluster

#: What ends an operation as Failed. Cancellation is Ctrl-C.
FAILURES = CommandError, StatusError, httpx.TransportError, OSError, asyncio.CancelledError
_HEARTBEAT_FIELDS = frozenset(("heartbeatTime", "message", "output", "droppedLines"))
T = TypeVar("T")


class LostOperationError(CommandError):
    """Another coordinator has taken the operation over, or will do so."""


class ClaimedOperation(Generic[AnyOperation]):
    """Writes the status of an operation. Methods raise LostOperationError."""

    def __init__(self, cluster: Cluster, obj: AnyOperation, is_created_here: bool = False) -> None:
        self.cluster = cluster
        self.object = obj
        self.status = obj.status
        #: Whether a command has just made this request, so that it cannot be an old one.
        self.is_created_here = is_created_here
        self._lock = asyncio.Lock()

    @classmethod
    async def create(
        cls,
        cluster: Cluster,
        kind: type[AnyOperation],
        spec: JsonStruct,
        prefix: str = "",
        name: str = "",
        annotations: dict[str, str] | None = None,
    ) -> "ClaimedOperation[AnyOperation]":
        """Creates an operation that this process coordinates. Raises CommandError, StatusError, TransportError."""
        status = OperationStatus(Phase.RUNNING, coordinator=f"{cluster.node_name}/{secrets.token_hex(4)}", attempts=1)
        naming = {"name": name} if name else {"generateName": f"{prefix}-"}
        body = api.manifest(kind, spec, **naming, finalizers=[api.FINALIZER]) | {"status": status}
        if annotations:
            body["metadata"]["annotations"] = annotations
        if await cluster.find(f"{kind.collection}?limit=1") is None:
            raise CommandError(f"the API lacks {api.GROUP}; run `skiff upgrade`, or `skiff up`, on this node")
        try:
            created = await cluster.client.create(kind.collection, body)
        except StatusError as error:
            if error.code == 500 and "apiserver" in node_versions.outdated(cluster.layout):
                cause = "skiff's code has changed since the apiserver started; run `skiff upgrade` on this node"
                raise CommandError(f"{error.message}. {cause}") from error
            raise
        return cls(cluster, msgspec.convert(created, kind), is_created_here=True)

    @classmethod
    async def claim(cls, cluster: Cluster, obj: AnyOperation) -> "ClaimedOperation[AnyOperation]":
        """Takes an operation over, as a supervisor does. Raises StatusError if it has changed, or TransportError."""
        identity = f"{cluster.node_name}/{secrets.token_hex(4)}"
        status = {"coordinator": identity, "attempts": obj.status.attempts + 1}
        patch = {"metadata": {"resourceVersion": obj.metadata.resourceVersion}, "status": status}
        return cls(cluster, msgspec.convert(await cluster.client.patch(obj.path, patch, MERGE_PATCH), type(obj)))

    def report(self, text: str) -> None:
        """Prints progress. The next heartbeat publishes it."""
        self.status = replace(self.status, message=text)
        self.cluster.report(text)

    async def report_output(self, lines: tuple[str, ...]) -> None:
        """Sends a heartbeat with the last lines of progress."""
        self.status = replace(self.status, output=lines, message=lines[-1] if lines else "")
        await self.write()

    async def supervise(self, work: Awaitable[T]) -> T:
        """Sends heartbeats during `work`. Cancels it, and raises CommandError, if the object is deleted."""
        limit = self.object.max_attempts

        async def send_heartbeats() -> None:
            while self.status.phase == Phase.SWITCHING or not self.object.metadata.deletionTimestamp:
                if self.status.phase != Phase.SWITCHING and self.status.attempts > limit:
                    raise CommandError(f"it was interrupted {limit} times; see `skiff logs supervisor`")
                await self.cluster.clock.sleep(api.HEARTBEAT_SECONDS)
                await self.write()
            raise CommandError("it was cancelled")

        return await wait_for_first(work, send_heartbeats())

    async def keep_claimed(self, cleanup: Awaitable[T]) -> T:
        """Sends heartbeats during work that a cancelled operation needs too."""

        async def send_heartbeats() -> None:
            while True:
                await self.cluster.clock.sleep(api.HEARTBEAT_SECONDS)
                await self.write()

        return await wait_for_first(cleanup, send_heartbeats())

    async def release(self) -> None:
        """Lets a supervisor claim the operation at once. If this fails, one does so after TAKEOVER_SECONDS."""
        path = "/status/coordinator"
        steps = [{"op": "test", "path": path, "value": self.status.coordinator}, {"op": "remove", "path": path}]
        with suppress(StatusError, httpx.TransportError):
            await self.cluster.client.patch(self.object.path, steps, JSON_PATCH)

    async def write(self, **changes: Any) -> None:
        """Changes fields of the status. A final phase releases the object."""
        now = timestamps.format(self.cluster.clock.now())
        self.status = replace(self.status, heartbeatTime=now, **changes)
        async with self._lock:
            steps: list[Obj] = [{"op": "test", "path": "/status/coordinator", "value": self.status.coordinator}]
            if self.status.phase.is_final:
                self.status = replace(self.status, completionTime=now)
                others = [name for name in self.object.metadata.finalizers if name != api.FINALIZER]
                steps.append({"op": "add", "path": "/metadata/finalizers", "value": others})
            # A heartbeat that timed out may still arrive, and must not take the phase back.
            fields = msgspec.to_builtins(changes) | msgspec.to_builtins(self.status)  # which omits emptied fields
            for key in fields if changes else fields.keys() & _HEARTBEAT_FIELDS:
                steps.append({"op": "add", "path": f"/status/{key}", "value": fields[key]})
            try:
                body = await self.cluster.retry(lambda: self.cluster.client.patch(self.object.path, steps, JSON_PATCH))
            except (StatusError, httpx.TransportError) as error:
                resource = self.object.path.removeprefix(f"/apis/{api.GROUP}/{api.VERSION}/")
                raise LostOperationError(
                    f"this process has lost the operation ({error}); the cluster completes or undoes it, see "
                    f"`{shell_command('kubectl get', resource)}`"
                ) from error
            stored = msgspec.convert(body, type(self.object))
            self.object = replace(self.object, metadata=stored.metadata, status=stored.status)


def describe_failure(error: BaseException) -> str:
    return "it was interrupted" if isinstance(error, asyncio.CancelledError) else str(error) or repr(error)
