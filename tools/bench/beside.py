"""Ours beside upstream's: the same measurement for both, in turns, so that a busy moment of the machine meets both."""

import argparse
import statistics
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import TypeVar

Result = TypeVar("Result")


def options(about: str | None, turns: int = 2) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=about, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--upstream", type=Path, metavar="FOLDER", help="with the programs of upstream's control plane")
    parser.add_argument("--turns", type=int, default=turns)
    return parser


def measured(given: argparse.Namespace, measure: Callable[[Path | None], Result]) -> list[list[Result]]:
    """All results of ours, then those of upstream's, if its folder is given."""
    sides = [None, given.upstream.resolve()] if given.upstream else [None]
    turns = [[measure(directory) for directory in sides] for _ in range(given.turns)]
    return [list(side) for side in zip(*turns, strict=True)]


def medians(turns: Iterable[Sequence[float]]) -> list[float]:
    return [statistics.median(column) for column in zip(*turns, strict=True)]


def ratios(sides: Sequence[Sequence[float]], *which: int) -> str:
    """Ours divided by upstream's, for the figures with these numbers; "" without upstream's."""
    return "".join(f"{sides[0][one] / sides[1][one]:8.2f}" for one in which) if len(sides) == 2 else ""
