"""Clients that write while a node fails, and what the control plane nodes report afterwards."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from tests.support.hosts.host import SKIFF, Host
from tests.support.waiting import eventually

ROOT = Path(__file__).resolve().parents[3]
SKIFFCTL = SKIFF.with_name("skiffctl")
#: How many names each client writes before and after the event.
ENOUGH = 20


def written_meanwhile(event: Callable[[], None], control_planes: list[Host], runs_on: Host) -> set[str]:
    """Returns all acknowledged names. There is one client for each of `control_planes`, its first server; it writes
    before, during and after the event.
    """
    writers = [client(host, runs_on) for host in control_planes]
    try:
        eventually(lambda: all(len(written(log)) >= ENOUGH for _, log in writers), "writes before")
        event()
        before = [len(written(log)) for _, log in writers]
        eventually(
            lambda: all(len(written(log)) >= had + ENOUGH for had, (_, log) in zip(before, writers, strict=True)),
            "writes after",
        )
    finally:
        for process, _ in writers:
            process.kill()
            process.wait()
    return {name for _, log in writers for name in written(log)}


def client(host: Host, runs_on: Host, prefix: str = "of") -> tuple[subprocess.Popen[bytes], Path]:
    """Starts the writer on another host, with `host` as its first server. Returns the process and its log.

    Its names begin with `prefix` and the host's name.
    """
    directory = runs_on.directory / f"client-{prefix}-{host.name}"
    directory.mkdir()
    for name in ("admin.conf", "apiservers"):
        shutil.copy(host.kubeconfigs / name, directory)
    log = directory / "log"
    command = runs_on.command(
        sys.executable,
        "-m",
        "tests.integration.high_availability.writer",
        directory / "admin.conf",
        f"{prefix}-{host.name}",
    )
    with log.open("wb") as output:
        return subprocess.Popen(command, stdout=output, stderr=output, cwd=ROOT), log


def written(log: Path) -> list[str]:
    """The names in complete lines."""
    return [name for name, _ in acknowledged(log)]


def acknowledged(log: Path) -> list[tuple[str, float]]:
    """The names, and when each was acknowledged, by the clock that all processes share."""
    lines = log.read_text().rpartition("\n")[0].splitlines()
    return [(name, float(seconds)) for name, _, seconds in (line.partition(" ") for line in lines)]


def stored(host: Host) -> set[str]:
    """The names that this control plane node returns."""
    return {line.partition("/")[2] for line in get(host, "configmaps", "-o=name").split()}


def cluster_settings(host: Host) -> dict[str, str]:
    config_map = json.loads(get(host, "configmap", "skiff-settings", "--namespace=kube-system", "-o=json"))
    data: dict[str, str] = config_map["data"]
    return data


def get(host: Host, *words: str) -> str:
    requested = host.command(SKIFFCTL, "get", *words, f"--kubeconfig={host.kubeconfigs / 'admin.conf'}")
    done = subprocess.run(requested, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, f"get {' '.join(words)} on {host.name}: {done.stderr}"
    return done.stdout
