"""Randomness as an interface, so that a seed repeats a run. Only this module imports `random`."""

import os
import random
from collections.abc import Sequence
from typing import Protocol, TypeVar

T = TypeVar("T")
#: Maps a hexadecimal digit to one that is valid as a UUID's variant.
_VARIANTS = bytes.maketrans(b"0123456789abcdef", b"89ab" * 4)
_NAME_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"


class Rng(Protocol):
    """A random number generator, which tests can seed."""

    def random(self) -> float: ...

    def uniform(self, a: float, b: float) -> float: ...

    def randrange(self, start: int, stop: int | None = None) -> int: ...

    def choice(self, seq: Sequence[T]) -> T: ...

    def getrandbits(self, k: int) -> int: ...


#: Pregenerated UUIDs, cleared in a forked child.
_uuids: list[str] = []
os.register_at_fork(after_in_child=_uuids.clear)


def uuid4() -> str:
    """Returns a random UUID (RFC 9562).

    They are generated 128 at a time, which costs less than a dozen `uuid.uuid4` calls.
    """
    try:
        return _uuids.pop()
    except IndexError:
        rows = bytearray(os.urandom(128 * 18).hex(" ", 18), "ascii")
    rows[8::37] = rows[13::37] = rows[18::37] = rows[23::37] = b"-" * 128
    rows[14::37], rows[19::37] = b"4" * 128, rows[19::37].translate(_VARIANTS)
    _uuids.extend(rows.decode().split())
    return uuid4()


def random_suffix(rng: Rng) -> str:
    """Returns a random five-character suffix for a generated object name.

    It is drawn as one number, since each read of system entropy is a system call.
    """
    return safe_encode(rng.randrange(len(_NAME_ALPHABET) ** 5), 5)


def safe_encode(number: int, length: int) -> str:
    """Encodes a number in upstream's alphabet for generated names, which has no vowels so that no words appear."""
    letters = ""
    for _ in range(length):
        number, index = divmod(number, len(_NAME_ALPHABET))
        letters += _NAME_ALPHABET[index]
    return letters


def system_rng() -> Rng:
    """Returns a generator backed by the operating system's entropy, suitable for tokens and identifiers."""
    return random.SystemRandom()


def seeded(seed: int) -> Rng:
    """Returns a deterministic generator: the same seed gives the same numbers on every machine."""
    return random.Random(seed)
