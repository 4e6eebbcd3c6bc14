"""Runs the same objects at two sizes, and names the lines of the product whose work grows faster than the size."""

import gc
import os
import pickle
import shutil
import sys
import traceback
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field, replace

from controller_manager.addons.ingress import documents
from kube_proxy.network_policy import policy_chains
from kube_proxy.rules import service_map
from kubelet.containers import size_limits
from tests.growth import fields
from tests.growth.regex_steps import TooManyStepsError

#: Linear work grows fourfold from SMALL to LARGE, and quadratic work sixteenfold.
SMALL, LARGE = 6, 24
MAX_GROWTH = 7
#: Work that only begins at some size grows faster, too. So a suspect runs again at twice LARGE, with lowered limits.
MAX_GROWTH_WHEN_DOUBLED = 3.2
#: Less work than this at LARGE is not examined. A loop over all pairs has 276 steps.
MIN_COUNTS = {"lines": 250, "comparisons": 250, "regex steps": 2_000, "bytes": 10_000}
#: The limits that end a product of two sizes. They are so low here that twice LARGE reaches them.
LOWERED_LIMITS = (
    (size_limits, "MAX_CONTAINERS", 40),
    (size_limits, "MAX_CONTAINER_BYTES", 12_000),
    (size_limits, "MAX_PROBE_GROWTH_BYTES", 12_000),
    (size_limits, "MAX_PROJECTED_BYTES", 600_000),
    (size_limits, "MAX_POD_BYTES", 300_000),
    (service_map, "MAX_ADDRESS_PORT_PAIRS", 1_000),
    (policy_chains, "MAX_ADDRESSES", 1_000),
    (documents, "MAX_BYTES", 400_000),
)


@dataclass
class Result:
    fillings: tuple[fields.Filling, ...]
    #: Why the apiserver rejects the large objects. Then only its work is compared.
    rejection: str = ""
    #: Whether all components have got the objects, and no fewer containers were created than without the filling.
    runs: bool = False
    #: The functions whose work grows with these fields at all.
    readers: set[str] = field(default_factory=set)
    #: For each function whose work grows too fast, a line and its counts.
    findings: dict[str, str] = field(default_factory=dict)

    def __str__(self):
        return " and ".join(map(str, self.fillings))


class Comparison:
    def __init__(self, counters, cluster, accepted):
        """Functions whose names begin with one of `accepted` are not examined."""
        self._accepted = tuple(accepted)
        self._counters = counters
        self._cluster = cluster
        #: Called in each fork before the objects are written.
        self.prepare = lambda: None
        self._unfilled = {}

    def run(self, fillings, only_validate=False):
        """Grows the fields together. `only_validate` leaves out all components but the apiserver."""
        try:
            return self._run(fillings, only_validate)
        except TooManyStepsError as error:
            return Result(fillings, findings={f"the pattern {error}": "it does not end"})

    def accepted_together(self, fillings):
        """Returns as many of the fillings as the apiserver accepts together, and only one for each field."""
        chosen = {}
        for filling in fillings:
            key = filling.kind, filling.path, "" if filling.is_text else filling.form
            with suppress(LookupError, TypeError):  # two fillings add different values for a field
                if key not in chosen and self._is_valid([*chosen.values(), filling]):
                    chosen[key] = filling
        return tuple(chosen.values())

    def _is_valid(self, fillings, size=SMALL):
        kind = fillings[-1].kind
        objects = fields.build([filling for filling in fillings if filling.kind == kind], size)
        return not self._cluster.loop.run_until_complete(self._cluster.rejection({kind: objects[kind]}))

    def _run(self, fillings, only_validate):
        rejection, large = self._validate(fields.build(fillings, LARGE))
        if rejection and len(fillings) == 1 and not fillings[0].is_text:
            other = (replace(fillings[0], variant=1),)
            if not self._validate(fields.build(other, LARGE))[0]:
                return self._run(other, only_validate)
        result = Result(fillings, rejection)
        measure = self._validate if rejection or only_validate else self._write
        outcome, unfilled = self._measure_unfilled(measure, fillings)
        if measure == self._write:
            containers, large = measure(fields.build(fillings, LARGE))
            result.runs = containers >= outcome
        result.readers = _growing_functions(unfilled, large)
        # Most strings change so little that the small size need not run.
        if suspects := {place for place in _suspects(unfilled, large) if not place[0].startswith(self._accepted)}:
            small = measure(fields.build(fillings, SMALL))[1]
            suspects &= _suspects(small, large)
            # Bytes that come out of nothing are a shared table that happens to be resized.
            suspects = {place for place in suspects if place[2] != "bytes" or 40 * small.get(place, 0) > large[place]}
        if suspects:
            # A field that the apiserver rejects at this size has a limit.
            unlimited = [one for one in fillings if rejection or self._is_valid([one], 2 * LARGE)]
            doubled = measure(fields.build(unlimited, 2 * LARGE), LOWERED_LIMITS)[1]
            for place in sorted(suspects, key=large.get):
                if doubled.get(place, 0) > MAX_GROWTH_WHEN_DOUBLED * large[place]:
                    function, line, unit = place
                    counts = f"{small.get(place, 0)}, {large[place]} and {doubled[place]}"
                    result.findings[function] = f"line {line}: {counts} {unit}"
        return result

    def _measure_unfilled(self, measure, fillings):
        key = measure, fields.parts(fillings)
        if key not in self._unfilled:
            self._unfilled[key] = measure(fields.build(fillings, 0))
        return self._unfilled[key]

    def _measure(self, coroutine):
        return self._counters.measure(lambda: self._cluster.loop.run_until_complete(coroutine))

    def _validate(self, objects, limits=()):
        return self._measure(self._cluster.rejection(objects))

    def _write(self, objects, limits=()):
        def work():
            gc.disable()  # a collection would copy all pages
            self.prepare()
            for module, name, value in limits:
                assert getattr(module, name) > value
                setattr(module, name, value)
            return self._measure(self._cluster.write(objects))

        directories = [self._cluster.directory / "node" / name for name in ("kubelet/pods", "logs", "containers")]
        existing = {entry for directory in directories for entry in directory.iterdir()}
        try:
            return _in_fork(work)
        finally:  # all forks draw the same UIDs
            for entry in {entry for directory in directories for entry in directory.iterdir()} - existing:
                entry.unlink() if entry.is_symlink() else shutil.rmtree(entry)


def _in_fork(work):
    """Returns what `work` returns in a fork of this process, or raises what it raises."""
    reader, writer = os.pipe()
    sys.stdout.flush()
    if not (pid := os.fork()):
        try:
            try:
                outcome = work()
            except TooManyStepsError as error:
                outcome = error
            except Exception:  # noqa: BLE001 - the parent raises it
                outcome = RuntimeError(traceback.format_exc())
            with open(writer, "wb") as pipe:
                pickle.dump(outcome, pipe)
        finally:
            os._exit(0)
    os.close(writer)
    with open(reader, "rb") as pipe:
        outcome = pickle.load(pipe)  # noqa: S301 - from our own fork
    os.waitpid(pid, 0)
    if isinstance(outcome, BaseException):
        raise outcome
    return outcome


def _suspects(small, large):
    return {
        place
        for place, count in large.items()
        if count >= MIN_COUNTS[place[2]] and count > MAX_GROWTH * small.get(place, 0)
    }


def _growing_functions(unfilled, large):
    """Returns the functions that do at least one more step for each item, or allocate a kilobyte more."""
    growth = Counter()
    for place, count in large.items():
        growth[place[0], place[2]] += count - unfilled.get(place, 0)
    return {function for (function, unit), more in growth.items() if more >= (1000 if unit == "bytes" else LARGE - 1)}
