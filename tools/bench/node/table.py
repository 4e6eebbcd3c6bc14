"""Runs the sides of a row in alternating order, and prints their medians."""

import statistics
import sys
from collections.abc import Callable, Mapping

#: Performs one run, and returns seconds by what they measure, such as "wall" and "CPU".
Run = Callable[[], Mapping[str, float]]


def print_header() -> None:
    print(f"{'seconds':52}{'skiff':>9}{'peer':>9}{'ratio':>7}", flush=True)


def compare(title: str, sides: Mapping[str, Run], rounds: int) -> None:
    """Prints a line for each figure and peer. The first side is ours."""
    results: dict[str, list[Mapping[str, float]]] = {name: [] for name in sides}
    for number in range(rounds):
        for name in reversed(list(sides)) if number % 2 else sides:
            results[name].append(result := sides[name]())
            figures = ", ".join(f"{figure} {seconds:.3f}" for figure, seconds in result.items())
            print(f"  {title}, {name}, run {number + 1}: {figures}", file=sys.stderr)
    ours, *peers = sides
    for figure in results[ours][0]:
        medians = {name: statistics.median(run[figure] for run in runs) for name, runs in results.items()}
        columns = [f"{medians[peer]:9.3f}{medians[ours] / medians[peer]:7.2f}  {peer}" for peer in peers]
        for column in columns or [""]:
            print(f"{f'{title}: {figure}':52}{medians[ours]:9.3f}{column}", flush=True)
