"""Reads the numbered steps of a page of the manual, and types their commands on a host as a reader would."""

import re
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.e2e.cluster import ROOT
from tests.support.hosts.host import SKIFF, Host

STEP = re.compile(r"^(?:## )?(\d+\. .+?)$(.*?)(?=^(?:## )?\d+\. |\Z)", re.MULTILINE | re.DOTALL)
BLOCK = re.compile(r"^```$(.*?)^```$", re.MULTILINE | re.DOTALL)
#: What a command is to print stands behind it.
EXPECTED = re.compile(r"^(?P<command>.*?)\s{2,}# (?P<text>.+)$")
KEPT = re.compile(r"[a-z]+(=\$\(|\(\) \{)")
#: "After a few seconds" on a slow machine full of other work.
TIMEOUT_SECONDS = 90
#: What the commands of a host's own user find; nothing of this checkout is there.
SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@dataclass(frozen=True)
class Command:
    text: str
    expected: str = ""


def steps(page: str) -> dict[str, list[Command]]:
    """The commands of each step of `docs/PAGE.md`, by its title."""
    return {
        title: [command for block in BLOCK.findall(rest) for command in commands(block)]
        for title, rest in STEP.findall((ROOT / "docs" / f"{page}.md").read_text())
    }


def commands(block: str) -> Iterator[Command]:
    lines = iter(block.strip().splitlines())
    for line in lines:
        if line.endswith("<<'E'"):
            body = [line]
            while body[-1] != "E":
                body.append(next(lines))
            yield Command("\n".join(body))
        elif match := EXPECTED.match(line):
            yield Command(match["command"], match["text"])
        else:
            yield Command(line)


class Reader:
    """Types commands into one shell after the other, and keeps variables and functions.

    They find what a reader has after `sudo make up`: kubectl, skiff and skiffctl on PATH. Only root may use `skiff`.
    """

    def __init__(self, cluster: Host, kubectl: Path, directory: Path, namespace: str = "default") -> None:
        self.cluster = cluster
        self.directory = directory
        self.variables = ""
        programs = directory / "bin"
        programs.mkdir()
        (programs / "kubectl").symlink_to(kubectl)
        (programs / "skiffctl").symlink_to(SKIFF.with_name("skiffctl"))
        here = f'command=$1; shift; exec {SKIFF} "$command" --state-dir={cluster.directory} "$@"'
        for program, lines in (
            (programs / "skiff", f'[ "$BY_SUDO" ] || {{ echo "skiff: only root may" >&2; exit 1; }}\n{here}'),
            (programs / "sudo", f'exec env PATH={programs}:{SYSTEM_PATH} BY_SUDO=yes "$@"'),
        ):
            program.write_text(f"#!/bin/sh\n{lines}\n")
            program.chmod(0o755)
        self.kubeconfig = directory / "kubeconfig"
        self.kubeconfig.write_bytes(cluster.kubeconfig.read_bytes())
        self._run(f"kubectl config set-context --current --namespace={namespace}")

    def walk(self, found: dict[str, list[Command]]) -> None:
        """Types all commands, and then fails if one did not do what the page says."""
        failures = [
            f"{title}\n{problem}"
            for title, expected in found.items()
            for each in expected
            if (problem := self.type(each))
        ]
        assert not failures, "\n\n".join(failures)

    def type(self, command: Command) -> str:
        """ "" if it did what the page says; otherwise a report."""
        end = time.monotonic() + TIMEOUT_SECONDS
        while True:
            done = self._run(command.text)
            if command.expected in done.stdout + done.stderr if command.expected else done.returncode == 0:
                break
            if time.monotonic() > end:
                return f"{command.text}\nwas to print {command.expected!r}:\n{done.stdout[-800:]}{done.stderr[-800:]}"
            time.sleep(0.5)
        if KEPT.match(command.text):
            self.variables += f"{command.text}\n"
        return ""

    def _run(self, text: str) -> subprocess.CompletedProcess[str]:
        place = (
            f'export KUBECONFIG="{self.kubeconfig}" PATH="{self.directory}/bin:{SYSTEM_PATH}"; cd "{self.directory}"'
        )
        script = f"{place}\n{self.variables}{text}"
        return self.cluster.run("bash", "-c", script, check=False, timeout=150)
