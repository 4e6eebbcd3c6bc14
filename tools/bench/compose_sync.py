"""Times `skiff compose up --watch` with a `sync` rule, from a saved file to the new response, on a rootless node.

It alternates with another checkout of skiff. The server reads the file for each request and exits on SIGTERM, so
neither a reloader nor a grace period is part of the time. Needs root, cgroup v1 and docker-compose.
"""

import argparse
import statistics
import time
from collections import defaultdict
from pathlib import Path

import httpx

from tests.support.hosts.host import Host
from tests.support.hosts.rootless import rootless_host
from tests.support.waiting import eventually

FIRST_PORT = 8170
PROJECT = """
services:
  web:
    build: .
    ports: ["%d:8080"]
    develop: {watch: [{action: sync, path: src, target: /www}]}
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--baseline", type=Path, help="another checkout, which all users can read")
    options = parser.parse_args()
    commands = {"skiff": "skiff"}
    if options.baseline:
        commands["baseline"] = f"PYTHONPATH={options.baseline.resolve()} python -P -m skiff"
    samples = defaultdict(list)
    with rootless_host() as (host, user):
        _, user.kubeconfig = user.start_cluster()
        for port, (name, command) in enumerate(commands.items(), FIRST_PORT):
            user.write(f"{name}/compose.yaml", PROJECT % port)
            user.write(f"{name}/Dockerfile", "FROM skiff.local/toolbox\nCOPY src /www\n")
            user.write(f"{name}/src/index.html", "first")
            user.sh(f"cd {name}; touch log; {command} compose up --watch > log 2>&1 &")
            _wait_until_idle(Path(user.home, name))
        for number in range(options.rounds + 1):
            for port, name in enumerate(commands, FIRST_PORT):
                seconds = _edit(host, Path(user.home, name), port, f"{name} {number}")
                if number:  # the first round fills the caches
                    samples[name].append(seconds)
            print(f"round {number} of {options.rounds}", flush=True)
    own = statistics.median(samples["skiff"])
    for name, times in samples.items():
        median = statistics.median(times)
        spread = f"{min(times):.2f} to {max(times):.2f}"
        print(f"{name:9} {median:5.2f} s ({spread}); skiff takes {own / median:.2f} times that")


def _edit(host: Host, project: Path, port: int, text: str) -> float:
    """Saves a file, and returns the seconds until the server responds with it."""
    with host.entered(), httpx.Client(timeout=0.5, trust_env=False) as client:

        def is_served() -> bool:
            try:
                return client.get(f"http://127.0.0.1:{port}").text == text
            except httpx.TransportError:
                return False

        start = time.monotonic()
        (project / "src/index.html").write_text(text)
        eventually(is_served, "the new response", 120, pause=0.02)
        seconds = time.monotonic() - start
    _wait_until_idle(project)
    return seconds


def _wait_until_idle(project: Path) -> None:
    endings = "keeps running.\n", "synced web\n"
    eventually((project / "log").read_text, "the watcher", 120, accept=lambda log: log.endswith(endings))
