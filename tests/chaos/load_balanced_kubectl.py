"""kubectl, which knows only one address: that of a balancer, if there are several control plane nodes.

    python -m tests.chaos.load_balanced_kubectl KUBECTL KUBECONFIG PREFIX

creates ConfigMaps one after the other, and prints like `tests.integration.high_availability.writer`.
"""

from __future__ import annotations

import itertools
import subprocess
import sys
import time
from pathlib import Path

from tests.e2e.cluster import kubectls
from tests.integration.high_availability.clients import ROOT, SKIFFCTL
from tools.lab.cluster import Lab


def start_kubectl(lab: Lab, prefix: str) -> tuple[subprocess.Popen[bytes], Path]:
    """Returns the process and its log. Without a kubectl on this machine, skiffctl does the same."""
    runs_on = lab.api_host
    kubeconfig = runs_on.directory / "balanced.conf"
    lab.write_kubeconfig(kubeconfig)
    program = kubectls()[-1] if kubectls() else SKIFFCTL
    log = runs_on.directory / f"{prefix}.log"
    command = runs_on.command(sys.executable, "-m", "tests.chaos.load_balanced_kubectl", program, kubeconfig, prefix)
    with log.open("wb") as output:
        return subprocess.Popen(command, stdout=output, stderr=subprocess.DEVNULL, cwd=ROOT, process_group=0), log


def write(program: str, kubeconfig: str, prefix: str) -> None:
    for number in itertools.count():
        name = f"{prefix}-{number}"
        command = [program, f"--kubeconfig={kubeconfig}", "create", "configmap", name]
        while True:
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            if done.returncode == 0 or "already exists" in done.stderr:  # an error may hide that it was stored
                break
        print(name, time.monotonic(), flush=True)


if __name__ == "__main__":
    write(*sys.argv[1:])
