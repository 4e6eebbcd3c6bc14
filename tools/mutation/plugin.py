"""The pytest plugin that tests mutants inside the sandbox.

It runs the tests once with probes. Then, for each mutant, it forks, replaces the code of the loaded functions, and runs
the tests that could notice until one fails. Code that runs at import or in another process is not mutated.
"""

import gc
import importlib
import json
import os
import resource
import shutil
import signal
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from pathlib import Path
from types import CodeType, FunctionType

import pytest
from _pytest.runner import runtestprotocol

from tools.mutation.mutants import PROBE, Mutant, instrument
from tools.mutation.rounds import run_rounds
from tools.mutation.sandbox import OUTPUT

MAX_MEMORY_BYTES = 4 << 30


def nested_code(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from nested_code(constant)


class LoadedModule:
    def __init__(self, file: str) -> None:
        self.module = importlib.import_module(file.removesuffix(".py").replace("/", "."))
        self.source = Path(file).read_text()
        gc.unfreeze()  # get_referrers does not find frozen objects
        self.functions = [
            function
            for function in gc.get_referrers(vars(self.module))
            if isinstance(function, FunctionType)
            and function.__code__.co_filename == self.module.__file__
            and function.__code__.co_name != "<lambda>"
        ]
        if not self.functions:
            raise RuntimeError(f"found no functions of {file} to mutate")

    def replace_code(self, source: str) -> None:
        """Changes the functions in place, so that names imported from the module change too."""
        compiled = compile(source, str(self.module.__file__), "exec")
        by_position = {(code.co_qualname, code.co_firstlineno): code for code in nested_code(compiled)}
        for function in self.functions:
            function.__code__ = by_position[function.__code__.co_qualname, function.__code__.co_firstlineno]
        for value in vars(self.module).values():
            if hasattr(type(value), "cache_clear"):
                value.cache_clear()


class Runner:
    def __init__(self, mutants: Sequence[Mutant], temporary: pytest.TempPathFactory) -> None:
        self.mutants = mutants
        self.temporary = temporary
        self.modules = {file: LoadedModule(file) for file in sorted({mutant.file for mutant in mutants})}
        self.candidates: dict[int, list[pytest.Item]] = defaultdict(list)
        self.seconds: dict[pytest.Item, float] = {}
        self.passes_in_fork: dict[pytest.Item, bool] = {}
        #: (file, test) -> the line of the last mutant that the test killed.
        self.last_kill: dict[tuple[str, pytest.Item], int] = {}

    def find_candidates(self, tests: Sequence[pytest.Item]) -> None:
        """Runs `tests` with probes, and records for each mutant the passing tests that could notice it."""
        reached = set()

        def probe(number: int, value: object) -> object:
            if bool(value) is not self.mutants[number].forced:
                reached.add(number)
            return value

        for file, loaded in self.modules.items():
            setattr(loaded.module, PROBE, probe)
            numbered = {number: mutant for number, mutant in enumerate(self.mutants) if mutant.file == file}
            loaded.replace_code(instrument(loaded.source, numbered))
        for test in tests:
            reached.clear()
            reports = runtestprotocol(test, log=False)
            if errors := [report.longreprtext[-300:] for report in reports if report.failed]:
                print(f"not used, since it fails in the sandbox: {test.nodeid}", *errors, sep="\n", flush=True)
                continue
            self.seconds[test] = sum(report.duration for report in reports)
            for number in reached:
                self.candidates[number].append(test)
        for loaded in self.modules.values():
            loaded.replace_code(loaded.source)

    def first_failure(self, tests: Sequence[pytest.Item], mutant: Mutant | None = None) -> pytest.Item | None:
        """Runs `tests` in a child process. Returns the first that fails, crashes or hangs."""
        # Paths must not repeat: nodes keep records by path, which would carry one mutant's damage to the next.
        shutil.rmtree(self.temporary.getbasetemp(), ignore_errors=True)
        self.temporary._basetemp = Path(tempfile.mkdtemp())
        progress = OUTPUT / "running"
        progress.unlink(missing_ok=True)
        if (child := os.fork()) == 0:
            try:
                resource.setrlimit(resource.RLIMIT_DATA, (MAX_MEMORY_BYTES, MAX_MEMORY_BYTES))
                if mutant:
                    loaded = self.modules[mutant.file]
                    loaded.replace_code(mutant.apply(loaded.source))
                for index, test in enumerate(tests):
                    progress.write_text(str(index))
                    signal.alarm(int(5 + 5 * self.seconds[test]))
                    runtestprotocol(test, log=False)
                os._exit(0)
            finally:
                os._exit(1)
        exit_code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        if exit_code == 0:
            return None
        if exit_code == -signal.SIGALRM:
            print(f"timeout: {mutant}", flush=True)
        if not progress.exists():
            raise RuntimeError(f"cannot apply {mutant}")
        return tests[int(progress.read_text())]

    def ranked_candidates(self, number: int) -> list[pytest.Item]:
        """Returns the tests that could notice a mutant: first those that are fast, or have killed one near it."""
        mutant = self.mutants[number]

        def expected_cost(test: pytest.Item) -> float:
            distance = abs(mutant.line - self.last_kill.get((mutant.file, test), -100))
            return self.seconds[test] * min(1 + distance, 30)

        return sorted(self.candidates[number], key=expected_cost)

    def find_killer(self, number: int, candidates: Sequence[pytest.Item]) -> pytest.Item | None:
        """Returns one of `candidates` that fails with the mutant and passes without it."""
        mutant = self.mutants[number]
        while tests := [test for test in candidates if self.passes_in_fork.get(test, True)]:
            killer = self.first_failure(tests, mutant)
            if killer is None:
                break
            if killer not in self.passes_in_fork:
                self.passes_in_fork[killer] = self.first_failure([killer]) is None
            if self.passes_in_fork[killer]:
                self.last_kill[mutant.file, killer] = mutant.line
                return killer
            print(f"not used, since it fails when repeated: {killer.nodeid}", flush=True)
        return None


class ExitOnFailure:
    """Ends a child before pytest formats the failure, which takes longer than most tests."""

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> None:
        if call.excinfo and not call.excinfo.errisinstance(pytest.skip.Exception):
            os._exit(1)


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool:
    if session.testsfailed or not session.items:
        raise session.Failed("the tests could not be collected")
    job = json.loads((OUTPUT / "job.json").read_text())
    mutants = [Mutant(**fields) for fields in job["mutants"]]
    runner = Runner(mutants, session.config._tmp_path_factory)  # type: ignore[attr-defined]
    runner.find_candidates(session.items)
    session.config.pluginmanager.register(ExitOnFailure())
    gc.collect()
    gc.freeze()  # A collection in a child would copy every page.
    decided = run_rounds(
        len(mutants), job["required_kills"], runner.ranked_candidates, runner.seconds, runner.find_killer
    )
    with (OUTPUT / "results.jsonl").open("a") as results:
        for number, killer in decided:
            print(json.dumps([asdict(mutants[number]), killer and killer.nodeid]), file=results, flush=True)
    print(f"{sum(os.times()[:4]):.0f} s of CPU")
    return True
