"""Measures skiff and upstream in alternating rounds, so that background load affects both equally."""

import argparse
import resource
import statistics
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import TypeVar

Result = TypeVar("Result")


def argument_parser(description: str | None, rounds: int = 2) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--upstream", type=Path, metavar="DIRECTORY", help="directory with upstream's binaries")
    parser.add_argument("--rounds", type=int, default=rounds)
    return parser


def run_rounds(args: argparse.Namespace, measure: Callable[[Path | None], Result]) -> list[list[Result]]:
    """Returns the list of skiff's results and, with --upstream, the list of upstream's."""
    sides = [None, args.upstream.resolve()] if args.upstream else [None]
    rounds = [[measure(directory) for directory in sides] for _ in range(args.rounds)]
    return [list(side) for side in zip(*rounds, strict=True)]


def medians(rounds: Iterable[Sequence[float]]) -> list[float]:
    return [statistics.median(column) for column in zip(*rounds, strict=True)]


def ratios(sides: Sequence[Sequence[float]], *which: int) -> str:
    """Formats skiff/upstream for the columns `which`. Returns "" without upstream results."""
    return "".join(f"{sides[0][item] / sides[1][item]:8.2f}" for item in which) if len(sides) == 2 else ""


def children_cpu_seconds() -> float:
    """Returns the CPU time of all child processes that have exited, with that of the descendants they waited for."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
