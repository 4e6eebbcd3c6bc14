"""Connects the history to one worker of the apiserver. Only the first has a recorder, which the others query."""

import asyncio
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from apiserver import workers
from apiserver.history.api import TIMEOUT_SECONDS, HistoryApi
from apiserver.history.queries import Query
from apiserver.history.sources import Sources
from apiserver.interfaces import Authorizer
from component_base.clock import Clock

if TYPE_CHECKING:
    from apiserver.history.recorder import Recorder


class History:
    def __init__(
        self,
        directory: Path,
        sources: Sources,
        authorizer: Authorizer,
        worker: workers.Worker,
        clock: Clock,
        with_logs: bool,
    ) -> None:
        self._with_logs = with_logs
        self._directory = directory
        self._sources = sources
        self._clock = clock
        self._recorder: Recorder | None = None
        run = self.run_query if worker.is_first else partial(workers.call, worker, 0)
        self.api = HistoryApi(sources.objects, authorizer, run, clock)

    async def record(self, ready: asyncio.Event) -> None:
        """Records from the moment when the apiserver is ready, until it is cancelled."""
        await ready.wait()
        from apiserver.history.recorder import Recorder  # a Python without SQLite must still run the apiserver

        self._recorder = Recorder(self._directory, self._sources, self._clock, self._with_logs)
        await self._recorder.run()

    async def run_query(self, query: bytes) -> bytes:
        """Returns the response to a `Query`, both as JSON; nothing if there is no recorder."""
        if self._recorder is None:
            return b""
        async with asyncio.timeout(TIMEOUT_SECONDS):  # another worker's request does not end with its client
            return msgspec.json.encode(await self._recorder.query(msgspec.json.decode(query, type=Query)))
