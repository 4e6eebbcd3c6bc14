"""Runs the `docker` or `podman` CLI, so that the user's contexts, logins and virtual machines apply."""

import json
import shutil
import subprocess
from dataclasses import dataclass
from typing import IO, Any

import click

from component_base import subprocesses

PROGRAMS = ("docker", "podman")
COMMAND_SECONDS = 180.0
#: For commands that copy an image.
TRANSFER_SECONDS = 3600.0


class EngineError(click.ClickException):
    """The container engine is unavailable, or an operation on it failed. The message is meant for the user."""


@dataclass(frozen=True, slots=True)
class Engine:
    """A container engine. All methods raise EngineError."""

    program: str

    def run(
        self,
        *arguments: str,
        timeout: float = COMMAND_SECONDS,
        stdout: IO[Any] | int = subprocess.PIPE,
        stdin: str = "",
    ) -> str:
        """Runs a command, and returns its output unless that goes to `stdout`. `timeout` is in seconds."""
        # Further arguments may hold a token.
        title = f"`{self.program} {arguments[0]}`"
        try:
            result = subprocesses.run(
                [self.program, *arguments],
                cwd=subprocesses.CURRENT_DIRECTORY,
                input=stdin,
                stdout=stdout,
                stderr=subprocess.PIPE,
                errors="replace",
                timeout=timeout,
                check=False,
            )
        except subprocess.TimeoutExpired:
            raise EngineError(f"{title} did not finish within {timeout:.0f} s") from None
        except OSError as error:
            raise EngineError(f"{title} cannot run: {error.strerror}") from error
        if result.returncode:
            output = result.stdout if arguments[0] == "exec" else ""
            reason = _last_lines((output or "") + result.stderr) or f"exit code {result.returncode}"
            raise EngineError(f"{title} failed: {reason}")
        return result.stdout or ""

    def inspect(self, kind: str, *names: str) -> list[dict[str, Any]]:
        """Returns the descriptions of objects of a `kind`: container, network or image."""
        return json.loads(self.run(kind, "inspect", *names)) if names else []

    def labelled(self, kind: str, label: str) -> list[str]:
        """Returns the IDs of all containers or networks with a label, given as KEY or KEY=VALUE."""
        include_stopped = ["--all"] if kind == "container" else []
        return self.run(kind, "ls", *include_stopped, "--quiet", f"--filter=label={label}").split()

    def has_image(self, name: str) -> bool:
        try:
            return bool(self.inspect("image", name))
        except EngineError:
            return False

    def is_rootless(self) -> bool:
        info = json.loads(self.run("info", "--format={{json .}}"))
        podman_security = info.get("host", {}).get("security", {})
        return bool(podman_security.get("rootless")) or "name=rootless" in (info.get("SecurityOptions") or [])

    def log_tail(self, container: str) -> str:
        """Returns the last lines of a container's stdout and stderr."""
        command = [self.program, "logs", "--tail=20", container]
        result = subprocesses.run(command, capture_output=True, errors="replace", timeout=COMMAND_SECONDS, check=False)
        return _last_lines(result.stdout + result.stderr)


def _last_lines(text: str) -> str:
    return "\n  ".join(text.strip().splitlines()[-12:])


def find_engine(program: str | None = None) -> Engine:
    """Returns the engine `program`, or else the first one that responds. Raises EngineError."""
    candidates = (program,) if program else PROGRAMS
    errors = []
    for candidate in filter(shutil.which, candidates):
        engine = Engine(candidate)
        try:
            engine.run("version", timeout=30)
        except EngineError as error:
            errors.append(error.message)
        else:
            return engine
    if not errors:
        raise EngineError(f"this needs {' or '.join(candidates)} in PATH")
    raise EngineError("\n  ".join(["no container engine responds; start it, and check that you may use it", *errors]))
