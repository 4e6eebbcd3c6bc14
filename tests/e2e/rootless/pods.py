"""Runs pods on a rootless node, and waits for the output of the user's commands."""

import json
from typing import Any

from tests.e2e.cluster import eventually
from tests.support.hosts.rootless import User

CURL = "curl -sf --max-time 20"


def create(shell: User, name: str, script: str, container: dict[str, Any] | None = None, **spec: Any) -> None:
    main = {"name": "main", "image": "skiff.local/toolbox", "command": ["sh", "-ec", script], **(container or {})}
    spec = {"restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "containers": [main], **spec}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    shell.sh("skiffctl create -f -", json.dumps(pod))


def expect(shell: User, command: str, text: str) -> None:
    def check() -> bool:
        output = shell.sh(command)
        assert text in output, output
        return True

    eventually(check, f"{text!r} from {command}")


def output_of(shell: User, name: str, script: str, container: dict[str, Any] | None = None, **spec: Any) -> str:
    create(shell, name, script, container, **spec)
    status = f"skiffctl get pod {name} -o jsonpath={{.status}}"
    expect(shell, status, "exitCode")
    assert '"exitCode":0' in shell.sh(status)
    return shell.sh(f"skiffctl logs {name}")
