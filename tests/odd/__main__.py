"""`make odd N=20000`: makes odd objects in batches on a cluster of fake nodes (ON=nodes: with real containers).

First all services decide about N objects in memory, which takes seconds for a thousand. Then, after each batch on the
cluster, an ordinary application must work as quickly as before, and the logs must be clean.
Each batch has a seed of its own: `make odd SEED=7 N=1` replays the batch that has failed with seed 7.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Any

import yaml

from tests.odd import canary, memory, objects, target_clusters
from tests.odd.hunt import Hunt, Outcome
from tests.odd.objects import Odd
from tests.odd.shrink import smallest

BATCH = 200
#: The canary is late if it takes this many times as long as in an empty cluster, and more than SLACK seconds.
TIMES, SLACK = 5, 10.0


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.odd", description=__doc__)
    parser.add_argument("--n", type=int, default=2000, help="objects, in batches of --size")
    parser.add_argument("--size", type=int, default=BATCH)
    parser.add_argument("--seed", type=int, default=1, help="of the first batch; the next one has the next number")
    parser.add_argument("--on", choices=("simulated", "nodes"), default="simulated")
    parser.add_argument("--no-shrink", action="store_true", help="only report")
    chosen = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # which removes the cluster
    known: set[str] = set()
    if chosen.on == "simulated":
        asyncio.run(in_memory(chosen.n, chosen.seed, known))
    with (target_clusters.real if chosen.on == "nodes" else target_clusters.simulated_cluster)() as new:
        seeds = iter(range(chosen.seed, chosen.seed + -(-chosen.n // chosen.size)))
        for seed in seeds:
            with new() as target:
                hunt = Hunt(target)
                usual = canary.sing(target)["forgotten"]
                say(f"the canary alone: {usual} s")
                while (outcome := one_batch(hunt, seed, chosen, usual, known, new)).is_bearable:
                    seed = next(seeds, 0)
                    if not seed:
                        break
                say("a new cluster" if not outcome.is_bearable else "the end")
    print(f"{chosen.n} objects, {len(known)} different faults")
    return bool(known)


async def in_memory(count: int, seed: int, known: set[str]) -> None:
    tally = memory.Counts()
    async for signature, lines in memory.hunt(batch(seed, count, runs=True), seed, memory.Nobody(), tally):
        if signature not in known:
            known.add(signature)
            say(f"FAULT in memory: {signature}\n{lines}")
    say(f"in memory: {tally.stored} of {tally.sent} objects can be stored, {tally.decided} decisions about them")


def one_batch(hunt: Hunt, seed: int, chosen: Any, usual: float, known: set[str], new: Callable[[], Any]) -> Outcome:
    odds = list(batch(seed, chosen.size, chosen.on == "nodes"))
    outcome = hunt.batch(odds)
    late = outcome.steps.get("forgotten", 0.0)
    if late > max(usual * TIMES, SLACK):
        outcome.faults["canary: late"] = f"{outcome.steps}, and {usual} s without odd objects"
    counts = f"{outcome.accepted} of {len(odds)} accepted, {outcome.at_once} at once"
    say(f"seed {seed}: {counts}; {outcome.seconds}")
    for signature, lines in outcome.faults.items():
        if signature in known:
            continue
        known.add(signature)
        say(f"FAULT with seed {seed}: {signature}\n{lines[:5000]}")
        if chosen.on == "simulated" and not chosen.no_shrink:
            explain(odds, signature, new)
    return outcome


def batch(seed: int, size: int, runs: bool) -> Iterator[Odd]:
    return islice(objects.endless(random.Random(seed), runs), size)


def explain(odds: Sequence[Odd], signature: str, new: Callable[[], Any]) -> None:
    def breaks(some: Sequence[Odd]) -> bool:
        with new() as target:
            reproduced = signature in Hunt(target).batch(some, timeout=30.0).faults
        say(f"  {len(some)} objects: {'again' if reproduced else 'not'}")
        return reproduced

    left = smallest(odds, breaks)
    print(
        yaml.safe_dump_all([odd.object() for odd in left])[:20_000] if left else "  It did not happen again.",
        flush=True,
    )


def say(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)


if __name__ == "__main__":
    sys.exit(main())
