"""The child process that diagnoses one exit. It reads an ExitSnapshot as JSON, and prints a Diagnosis."""

import resource
import sys

import msgspec

from apiserver.history.batch import Diagnosis
from component_base.processes import limit_as_helper
from diagnostics.why import past_exits
from diagnostics.why.exit_snapshot import ExitSnapshot

MAX_CPU_SECONDS = 10
MAX_MEMORY_BYTES = 256 << 20


def diagnose(snapshot: ExitSnapshot) -> Diagnosis:
    cause = past_exits.public_cause(snapshot)
    if snapshot.logs is None:
        return Diagnosis(cause=cause, is_complete=True)
    lines = past_exits.log_excerpt(snapshot)
    if lines is None:
        return Diagnosis(cause=cause, logNote="its log could not be read from the node")
    return Diagnosis(cause=cause, log=tuple(lines), logNote="" if lines else "its log was empty", is_complete=True)


def main() -> None:
    limit_as_helper(MAX_MEMORY_BYTES)
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # it holds Secrets
    resource.setrlimit(resource.RLIMIT_CPU, (MAX_CPU_SECONDS, MAX_CPU_SECONDS))
    snapshot = msgspec.json.decode(sys.stdin.buffer.read(), type=ExitSnapshot)
    sys.stdout.buffer.write(msgspec.json.encode(diagnose(snapshot)))


if __name__ == "__main__":
    main()
