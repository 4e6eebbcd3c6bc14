"""What clients saw: each operation with the times of its call and its response. The checkers in this dir read these
records.

The simulation's clients and the load generator for real processes write the same records, so one checker checks both.
Requests and responses are etcd's own messages.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from skiff_pb.etcd import rpc_pb2


class Violation(AssertionError):
    """The datastore has violated a guarantee; the message says which one and where."""

    def __init__(self, text: str) -> None:
        super().__init__(text if len(text) < 2000 else f"{text[:1000]} … {text[-1000:]}")


@dataclass(slots=True)
class Operation:
    """`end` is None if the outcome is unknown: the operation may still happen after the client has given up."""

    client: str
    request: Any
    start: float
    end: float | None = None
    response: Any = None
    error: str = ""

    def __str__(self) -> str:
        text = " ".join(str(self.request).split())
        answered = f"at {self.response.header.revision}" if self.response is not None else self.error or "unknown"
        return f"{self.client} {type(self.request).__name__}({text}) from {self.start:.3f} to {self.end}: {answered}"


@dataclass(slots=True)
class WatchRecord:
    """One watch, as its client saw it. `is_live`: nothing has ended it, so it must have received all events up to the
    present.
    """

    client: str
    request: rpc_pb2.WatchCreateRequest
    responses: list[rpc_pb2.WatchResponse] = field(default_factory=list)
    is_live: bool = True


@dataclass(frozen=True, slots=True)
class Change:
    """A key after one revision; `value` is None if the key was deleted."""

    key: bytes
    value: bytes | None
    lease: int = 0

    @classmethod
    def of(cls, kv: rpc_pb2.KeyValue) -> Change:
        """From a record of the datastore; version 0 means a deletion."""
        return cls(kv.key, kv.value, kv.lease) if kv.version else cls(kv.key, None)


class CommitLog:
    """What was committed: the changes of revisions 2, 3 and so on, in order. All members must report the same.

    `times` has for each revision when a client first saw it: it was committed by then.
    """

    def __init__(self) -> None:
        self.changes: list[tuple[Change, ...]] = []
        self.times: list[float] = []

    @property
    def revision(self) -> int:
        return len(self.changes) + 1

    def tell(self, teller: str, revision: int, changes: Sequence[Change], now: float = math.inf) -> None:
        if revision <= self.revision:
            known = self.at(revision)
            if known != tuple(changes):
                raise Violation(f"{teller} has another revision {revision}: {tuple(changes)} instead of {known}")
            return
        if revision != self.revision + 1:
            raise Violation(f"{teller} jumps to revision {revision}; {self.revision} was the last one known")
        self.changes.append(tuple(changes))
        self.times.append(now)

    def at(self, revision: int) -> tuple[Change, ...]:
        return self.changes[revision - 2]

    def told_at(self, revision: int) -> float:
        return self.times[revision - 2]

    def is_told(self, revision: int) -> bool:
        return 2 <= revision <= self.revision
