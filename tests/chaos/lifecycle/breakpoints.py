"""`python breakpoints.py PHASE SKIFF ARGUMENT...`: runs a command, and holds its transfer in a phase.

Some phases last milliseconds, so a timer would miss them. On reaching the phase, this creates MARKER, and continues
when the test has injected its fault and removed that file. Heartbeats go on meanwhile, and nothing else is changed.
"""

import asyncio
import runpy
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from contracts.storage_operations import Phase
from skiff.operations.agent_client import Agent
from skiff.operations.claimed_operation import ClaimedOperation
from skiff.operations.cluster import Cluster
from skiff.operations.protocol import Data
from skiff.volumes import transfer
from skiff.volumes.copying import GroupCopy
from skiff.volumes.volume_locks import VolumeLocks

MARKER = Path("/var/log/breakpoint")
#: Half of what the application changes between two rounds.
STREAM_BYTES = 64 << 10
#: The application changes its files several times in this time. A fast transfer would have nothing left to send.
CHURN_SECONDS = 2.0


def _wait_for_fault() -> None:
    MARKER.touch()
    while MARKER.exists():
        time.sleep(0.1)


class Breakpoint:
    def __init__(self, phase: str) -> None:
        self._wanted = phase
        self._round = "copy"
        #: What agents have been sent in this round.
        self._sent_bytes = 0
        self._is_sealed = False
        #: How many records were written in the phase Switching, once that has begun.
        self._switched: int | None = None

    def install(self) -> None:
        self._before(Agent, "send", self._on_send)
        self._before(GroupCopy, "finish_stopped", self._on_final_round)
        self._before(GroupCopy, "finish_running", self._on_final_round)
        self._before(GroupCopy, "seal", self._on_seal)
        # A replication never switches. It records its replica instead.
        self._before(VolumeLocks, "update", lambda *_: "prepared" if self._is_sealed else None)
        self._before(ClaimedOperation, "write", self._on_status)
        self._before(Cluster, "update", self._on_record)
        self._before(transfer, "_complete", lambda *_: "switched")

    def _before(self, owner: object, name: str, find_phase: Callable[..., str | None]) -> None:
        original = getattr(owner, name)

        async def wrapper(*arguments: Any, **keywords: Any) -> Any:
            if find_phase(*arguments, **keywords) == self._wanted:
                self._wanted = ""
                await asyncio.to_thread(_wait_for_fault)
            return await original(*arguments, **keywords)

        setattr(owner, name, wrapper)

    def _on_send(self, _: Agent, message: object) -> str | None:
        if not isinstance(message, Data):
            return None
        is_midway = self._sent_bytes > STREAM_BYTES
        self._sent_bytes += len(message.content)
        return self._round if is_midway else None

    def _on_final_round(self, _: GroupCopy) -> None:
        self._round, self._sent_bytes = "final", 0
        if self._wanted == self._round:
            time.sleep(CHURN_SECONDS)

    def _on_seal(self, *_: object) -> None:
        self._is_sealed = True

    def _on_status(self, _: object, **changes: object) -> str | None:
        if changes.get("phase") != Phase.SWITCHING:
            return None
        self._switched = 0
        return "prepared"

    def _on_record(self, *_: object) -> str | None:
        if self._switched is None:
            return None
        self._switched += 1
        return "switching" if self._switched == 2 else None


if __name__ == "__main__":
    Breakpoint(sys.argv[1]).install()
    del sys.argv[:2]
    runpy.run_path(sys.argv[0], run_name="__main__")
