"""`make test SUITE=container-cluster`: the commands of docs/local-clusters.md, on a real engine."""

import hashlib
import json
import os
import shutil
import signal
import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import ROOT, eventually, need
from tests.support.hosts.host import SKIFF

pytestmark = [pytest.mark.opt_in, pytest.mark.timeout(1200)]
ENGINE = os.environ.get("SKIFF_TEST_ENGINE", "docker")
NAME = f"test-{uuid.uuid4().hex[:6]}"
OTHER = f"{NAME}-b"
KUBECTL = (SKIFF.with_name("skiffctl"), f"--context=skiff-{NAME}")
BUSYBOX = 'FROM scratch\nCOPY busybox /bin/\nRUN ["/bin/busybox", "--install", "-s", "/bin"]\n'


def run(*command: str | Path, fails: bool = False, **more: Any) -> str:
    result = subprocess.run(command, capture_output=True, text=True, check=False, **more)
    assert bool(result.returncode) == fails, result.stdout + result.stderr
    return result.stderr if fails else result.stdout


def clusters() -> dict[str, Any]:
    return {item["name"]: item for item in json.loads(run(SKIFF, "cluster", "list", "-o", "json"))["items"]}


def engine_objects() -> set[str]:
    listings = (("ps", "-aq"), ("network", "ls", "-q"), ("volume", "ls", "-q"))
    return {name for listing in listings for name in run(ENGINE, *listing).split()}


@pytest.fixture(scope="module", autouse=True)
def shared_directory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Creates a three-node cluster that mounts the returned directory, and checks what its deletion removes."""
    directory = tmp_path_factory.mktemp("shared")
    (directory / "file").write_text("kept")
    before = engine_objects()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KUBECONFIG", str(directory / "kubeconfig"))
        patch.delenv("SKIFF_STATE_DIR")
        patch.setenv("SKIFF_ENGINE", ENGINE)
        patch.setenv("PATH", str(SKIFF.parent), prepend=os.pathsep)
        print(run(SKIFF, "cluster", "create", NAME, "--nodes=3", f"--volume={directory}:/shared"))
        yield directory
        for name in (NAME, OTHER):
            run(SKIFF, "cluster", "delete", name, "--yes")
    assert engine_objects() == before
    assert (directory / "file").read_text() == "kept"
    assert NAME not in (directory / "kubeconfig").read_text()


def test_nodes_are_ready_and_have_the_volume() -> None:
    assert run(*KUBECTL, "get", "nodes").count(" Ready ") == 3
    assert run(ENGINE, "exec", f"skiff-{NAME}-worker-2", "cat", "/shared/file") == "kept"


def test_reloaded_tag_reaches_workers_and_prune_keeps_what_workloads_name(tmp_path: Path) -> None:
    shutil.copy("/bin/busybox", tmp_path)
    (tmp_path / "Dockerfile").write_text(BUSYBOX + "COPY data /\n")
    (tmp_path / NAME).mkdir()  # not mistaken for an OCI layout
    on_worker = "--overrides=" + json.dumps({"spec": {"nodeName": f"skiff-{NAME}-worker-2"}})
    for pod in ("first", "second"):
        (tmp_path / "data").write_bytes(data := os.urandom(20_000_000))
        run(ENGINE, "build", "--network=none", "-t", NAME, tmp_path)
        run(SKIFF, "image", "load", NAME, cwd=tmp_path)
        flags = (f"--image={NAME}", "--image-pull-policy=Never", "--restart=Never", on_worker)
        run(*KUBECTL, "run", pod, *flags, "--", "sha256sum", "/data")
        run(*KUBECTL, "wait", f"pod/{pod}", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=120s")
        assert hashlib.sha256(data).hexdigest() in run(*KUBECTL, "logs", pod)
        run(*KUBECTL, "delete", "pod", pod)
        run(ENGINE, "rmi", NAME)
    run(*KUBECTL, "create", "deployment", "idle", f"--image={NAME}", "--replicas=0")
    assert "<none>" in run(SKIFF, "image", "list")
    run(SKIFF, "image", "prune", "--all", "--yes")
    tags = [item["repoTags"] for item in json.loads(run(SKIFF, "image", "list", "-o", "json"))["items"]]
    assert [f"docker.io/library/{NAME}:latest"] in tags
    assert [] not in tags
    run(SKIFF, "image", "rm", NAME)
    assert NAME not in run(SKIFF, "image", "list")


def test_failed_and_interrupted_commands_change_nothing() -> None:
    before = engine_objects()
    assert "already exists" in run(SKIFF, "cluster", "create", NAME, fails=True)
    assert "--yes" in run(SKIFF, "cluster", "delete", NAME, fails=True, input="")
    assert "--no-such-flag" in run(SKIFF, "cluster", "create", OTHER, "--", "--no-such-flag", fails=True)
    with subprocess.Popen([SKIFF, "cluster", "create", OTHER], stdout=subprocess.PIPE, text=True) as creating:
        assert creating.stdout is not None
        assert "started the containers" in creating.stdout.readline()
        creating.send_signal(signal.SIGTERM)
    assert creating.returncode == 130
    assert engine_objects() == before


def test_sample_tiltfile(tmp_path: Path) -> None:
    need(shutil.which("tilt") is not None, "tilt is not in PATH")
    shutil.copytree(ROOT / "deploy/samples/tilt", tmp_path, dirs_exist_ok=True)
    shutil.copy("/bin/busybox", tmp_path)
    dockerfile, tiltfile = tmp_path / "Dockerfile", tmp_path / "Tiltfile"
    dockerfile.write_text(BUSYBOX + dockerfile.read_text().partition("\n")[2])  # works without a registry
    tiltfile.write_text(tiltfile.read_text().replace("skiff-dev", f"skiff-{NAME}"))
    run("tilt", "ci", "--port=0", "--timeout=5m", cwd=tmp_path, env=os.environ | {"DO_NOT_TRACK": "1"})
    assert "Tilt" in run(*KUBECTL, "exec", "deploy/web", "--", "cat", "/site/index.html")


def test_cluster_keeps_its_ports_across_a_restart_next_to_another() -> None:
    run(*KUBECTL, "apply", "-f", ROOT / "deploy/samples/hello.yaml")
    run(*KUBECTL, "create", "ingress", "hello", "--default-backend=hello:80")
    curl = ["curl", "-s", "-m5", f"http://127.0.0.1:{clusters()[NAME]['ports']['http']}/"]
    run(SKIFF, "cluster", "stop", NAME)
    assert "is stopped" in run(SKIFF, "image", "list", fails=True)
    run(SKIFF, "cluster", "create", OTHER)
    assert run(KUBECTL[0], "get", "nodes", "-o=name").split() == [f"node/skiff-{OTHER}-control-plane"]
    run(SKIFF, "cluster", "start", NAME)
    run(SKIFF, "cluster", "delete", OTHER, "--yes")
    eventually(lambda: b"hello from" in subprocess.run(curl, capture_output=True, check=False).stdout, "a response")
    assert run(KUBECTL[0], "get", "nodes").count(" Ready ") == 3
