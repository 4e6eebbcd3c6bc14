"""What must work in any project's environment, on Linux and macOS. Imports nothing that the wheel does not install."""

import os
import re
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest
from websockets.sync.client import connect
from websockets.typing import Subprotocol

from skiff.testing import Cluster, ClusterError, ClusterFactory

POD = """
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers: [{name: main, image: web}]
"""
CRD = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: boats.example.org}
spec:
  group: example.org
  scope: Namespaced
  names: {plural: boats, kind: Boat}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          flag: {type: string, x-kubernetes-validations: [{rule: "self.matches('^[a-z]+$')"}]}
"""


def run(module: str, *arguments: str, code: int = 0) -> str:
    result = subprocess.run([sys.executable, "-m", module, *arguments], capture_output=True, text=True, timeout=180)
    output = result.stdout + result.stderr
    assert result.returncode == code, output
    assert "Traceback" not in output
    assert "sitecustomize" not in output
    return output


@pytest.fixture(autouse=True)
def _isolated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))


def test_plugin_is_inert_without_a_cluster(tmp_path: Path) -> None:
    Path("test_other.py").write_text(
        "def test_other(pytestconfig):\n    assert not pytestconfig.pluginmanager.get_plugin('skiff-session').servers\n"
        "def test_deselected(cluster): pass\n"
    )
    assert "1 passed" in run("pytest", "-n1", "-k", "not deselected")
    assert not list(tmp_path.glob(".pytest_cache/v/skiff"))


def test_plugin_loads_without_unix_modules() -> None:
    hide = "sys.modules.update(dict.fromkeys(['fcntl', 'termios', 'resource'])); del socket.AF_UNIX, os.fork, os.killpg"
    subprocess.run(
        [sys.executable, "-c", f"import os, pytest, socket, sys; {hide}; import skiff.testing.plugin"], check=True
    )


def test_usage_errors_and_help() -> None:
    assert "dev" in run("skiff")
    assert "unknown flag: --nothing" in run("skiff.ctl", "get", "--nothing", code=1)
    assert "did you mean dev" in run("skiff", "devv", code=2)


def test_users_commands_get_the_original_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    plugin = tmp_path / "kubectl-path"
    plugin.write_text('#!/bin/sh\necho "[$PYTHONPATH]"')
    plugin.chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    expected = f"[{os.environ.get('PYTHONPATH', '')}]\n"
    assert run("skiff", "dev", "--", str(plugin)) == expected
    assert run("skiff.ctl", "path") == expected


def test_skiffctl(cluster: Cluster) -> None:
    cluster.simulate_pods(logs="started\n", commands={"hostname": "web-1\n"}, cpu="7m")
    Path("pod.yaml").write_text(POD)
    run("skiff.ctl", "apply", "-f", "pod.yaml")
    cluster.wait("pod/web", "Ready")
    assert "Running" in run("skiff.ctl", "-n", "default", "get", "pods", "--no-headers=false")
    assert run("skiff.ctl", "logs", "web") == "started\n"
    assert run("skiff.ctl", "exec", "web", "--", "hostname") == "web-1\n"
    assert "7m" in run("skiff.ctl", "top", "pods")
    assert "kind: Job" in run("skiff.ctl", "create", "--dry-run=client", "job", "x", "--image=x", "-oyaml")
    assert "apiserver_request_total" in run("skiff.ctl", "get", "--raw", "/metrics")
    run("skiff.ctl", "why", "pod/web")


def test_snapshot_with_a_crd_and_a_local_container(cluster: Cluster, cluster_factory: ClusterFactory) -> None:
    cluster.apply(CRD)
    cluster.register_image("web", "sh -c 'echo $HOSTNAME'")
    with cluster_factory(cluster.snapshot()) as copy:
        with pytest.raises(ClusterError, match="failed rule"):
            copy.create({"apiVersion": "example.org/v1", "kind": "Boat", "metadata": {"name": "b"}, "flag": "1"})
        copy.create(POD + "  restartPolicy: Never")
        copy.advance_clock(minutes=1)
        assert copy.read_subresource("pod/web", "log") == "web\n"


def test_lessons(cluster: Cluster) -> None:
    assert "passes with the solution" in run("skiff.ctl", "learn", "test", "quiet-shop")
    command = [sys.executable, "-m", "skiff.ctl", "learn", "page"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env={**os.environ, "SHELL": "sh"}) as page:
        try:
            assert page.stdout is not None
            address = next(match[1] for line in page.stdout if (match := re.search(r"http://(\S+)/ui/", line)))
            with urllib.request.urlopen(f"http://{address}/ui/", timeout=60) as response:
                assert b"<script" in response.read()
            with connect(f"ws://{address}/learn/shell", subprotocols=[Subprotocol("v5.channel.k8s.io")]) as shell:
                shell.send(b"\0echo $((6 * 7))! >/dev/tty\n")
                output = b""
                while b"42!" not in output:
                    message = shell.recv(60)
                    assert isinstance(message, bytes)
                    output += message[1:]
        finally:
            page.terminate()
