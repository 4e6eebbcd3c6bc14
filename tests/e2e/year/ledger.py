"""Records each write outside the cluster, and checks copies of an application's data against that.

Times are seconds since the epoch, in the simulated year.
"""

import math
from collections.abc import Mapping
from pathlib import Path

import msgspec
from msgspec.structs import replace


class Write(msgspec.Struct, frozen=True, omit_defaults=True):
    application: str
    key: str
    digest: str
    sent: float
    #: Without an acknowledgement, it may have been stored whole, in part, or not at all.
    acknowledged: float = math.inf
    #: When the owner went back to a copy that lacks it.
    given_up: float = math.inf


class Ledger:
    """An append-only file, in which the last line of each key applies. Threads may share it."""

    def __init__(self, path: Path) -> None:
        path.touch()
        self._path = path
        self._writes = {write.key: write for write in msgspec.json.Decoder(Write).decode_lines(path.read_bytes())}

    def record(self, write: Write) -> None:
        with self._path.open("ab") as file:
            file.write(msgspec.json.encode(write) + b"\n")
        self._writes[write.key] = write

    def writes(self, application: str) -> list[Write]:
        return [write for write in self._writes.copy().values() if write.application == application]

    def check(self, application: str, found: Mapping[str, str], start: float, end: float) -> int:
        """Checks the digests, by key, in a copy from between two times. Returns how many writes it had to have."""
        possible = [write for write in self.writes(application) if write.sent <= end and write.given_up > start]
        required = [write for write in possible if write.acknowledged <= start and write.given_up > end]
        assert required, f"{application} had no data, so this would prove nothing"
        lost = [write for write in required if found.get(write.key) != write.digest]
        assert not lost, f"{application} has lost {len(lost)} of {len(required)} acknowledged writes, such as {lost[0]}"
        unexpected = found.keys() - {write.key for write in possible}
        assert not unexpected, f"{application} has writes of another time: {sorted(unexpected)}"
        return len(required)

    def give_up(self, application: str, found: Mapping[str, str], now: float) -> int:
        """Accepts the loss of what a checked copy lacks. Returns the number of acknowledged writes among that."""
        lost = [write for write in self.writes(application) if write.key not in found and write.given_up > now]
        for write in lost:
            self.record(replace(write, given_up=now))
        return sum(write.acknowledged <= now for write in lost)
