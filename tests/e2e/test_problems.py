"""All views of one real node agree on its problems, for an administrator and a tenant: `make test SUITE=health`."""

import json
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from apimachinery import Obj
from skiff.node.config import reserved_memory
from tests.e2e.cluster import eventually
from tests.e2e.nodes import kubectl
from tests.e2e.why_trial.manifests import claim, deployment, pod
from tests.support.hosts.host import Host
from tests.support.hosts.network import lan_hosts

pytestmark = [pytest.mark.opt_in, pytest.mark.timeout(900)]
TOOLBOX = "skiff.local/toolbox:latest"
POD_MEMORY = 600 * 1024**2


@pytest.fixture(scope="module")
def host() -> Iterator[Host]:
    with lan_hosts("10.89.168", "n1") as (node,):
        reserved = f"--extra-config=kubelet.system-reserved=memory={reserved_memory.host_bytes() - POD_MEMORY}"
        node.skiff("up", node.cgroup_flag, "--pool-size=2Gi", reserved)
        for name in ("notes", "bank"):
            kubectl(node, "create", "namespace", name)
            kubectl(node, "-n", name, "create", "rolebinding", "owner", "--clusterrole=admin", f"--user={name}")
        yield node


def deploy(host: Host, namespace: str, name: str, spec: Obj, *others: Obj, image: str = TOOLBOX) -> None:
    spec["containers"][0] |= {"image": image, "imagePullPolicy": "IfNotPresent"}
    manifest = "\n".join(map(json.dumps, (*others, deployment(name, spec))))
    kubectl(host, "apply", "-n", namespace, "-f-", stdin=manifest)


def why(host: Host, line: str) -> str:
    result = host.run(sys.executable, "-m", "skiff.ctl", "why", *line.split(), check=False)
    print(f"$ skiffctl why {line}\n{result.stdout}{result.stderr}", flush=True)
    return result.stdout


def check(host: Host) -> list[Obj]:
    host.skiff("alerts", "check")
    listed = json.loads(host.skiff("alerts", "list", "-o", "json").stdout)["problems"]
    return [problem for problem in listed if problem["severity"] != "note"]


def test_full_volumes(host: Host) -> None:
    sized = claim("data", storageClassName="sized", resources={"requests": {"storage": "300Mi"}})
    script = "dd if=/dev/zero of=/data/big bs=1M oflag=direct 2>/dev/null; sleep 1d"
    for namespace in ("notes", "bank"):
        deploy(host, namespace, "app", pod("", script, mounts={"/data": "pvc/data"}), sized)
    eventually(lambda: [item["reason"] for item in check(host)].count("VolumeFull") == 2, "full PVCs", 60, pause=8)
    for line in ("pvc/data", "deploy/app", "--as=notes", "--as=notes deploy/app"):
        report = why(host, f"-n notes {line}")
        assert report.startswith("PVC notes/data is 100% full")
        assert "bank" not in report
    own = kubectl(host, "--as=notes", "get", "--raw=/problems")
    assert "notes/data" in own
    assert "bank" not in own
    assert kubectl(host, "get", "--raw=/metrics").count('reason="VolumeFull"') == 2
    report = kubectl(host, "get", "-n", "kube-node-lease", "cm/health.n1", r"-o=jsonpath={.data.data\.json}")
    assert min(usage["usedBytes"] for usage in json.loads(report)["volumes"].values()) > 200 * 1024**2
    kubectl(host, "-n", "notes", "exec", "deploy/app", "--", "rm", "/data/big")
    eventually(lambda: "notes/data" not in str(check(host)), "the resolution", 20)
    assert why(host, "-n notes pvc/data").startswith("No problems found")


def test_data_in_the_volume_of_an_image(host: Host, tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text(f"FROM {TOOLBOX}\nVOLUME /var/lib/postgresql/data\n")
    host.skiff("image", "build", "--tag=trial.local/db:1", str(tmp_path))
    script = "sleep 1; echo 15 > /var/lib/postgresql/data/PG_VERSION; sleep 1d"
    places = {"beside": "/var/lib/postgresql/15", "above": "/var/lib/postgresql", "right": "/var/lib/postgresql/data"}
    for name, path in places.items():
        deploy(
            host, "notes", name, pod("", script, mounts={path: f"pvc/{name}"}), claim(name), image="trial.local/db:1"
        )
    kubectl(host, "-n", "notes", "wait", "deploy", *places, "--for=condition=Available", "--timeout=90s")
    for name in ("beside", "above"):
        line = f"--as=notes -n notes deploy/{name}"
        eventually(lambda line=line: "its image's VOLUME" in why(host, line), "the finding", 15, pause=3)
    assert why(host, "-n notes deploy/right").startswith("No problems found")


@pytest.mark.parametrize(("limit", "cause"), [("2Gi", "node n1 had no memory left"), ("32Mi", "its limit of 32Mi")])
def test_the_limit_that_caused_a_kill(host: Host, limit: str, cause: str) -> None:
    name, resources = f"hog-{limit.lower()}", {"requests": {"memory": "16Mi"}, "limits": {"memory": limit}}
    deploy(host, "notes", name, pod("", "exec dd if=/dev/zero of=/dev/null bs=900M count=1", resources=resources))
    try:
        eventually(lambda: cause in why(host, f"--as=notes -n notes deploy/{name}"), "the cause", 30, pause=4)
    finally:
        kubectl(host, "-n", "notes", "delete", "deploy", name)


def test_a_missing_repository_is_one_short_row(host: Host, tmp_path: Path) -> None:
    kubectl(host, "delete", "deploy,pvc", "--all", "-n", "bank")
    repository, password = tmp_path / "nas", tmp_path / "password"
    password.write_text("open-sesame-window")
    host.skiff("backup", "schedule", "set", f"--repository={repository}", f"--password-file={password}")
    eventually(lambda: "Succeeded" in kubectl(host, "get", "clusterbackups"), "the first backup", 90, pause=3)
    repository.rename(tmp_path / "gone")
    assert host.skiff("backup", "create", check=False).returncode
    rows = [item for item in check(host) if item["reason"].startswith("Backup") and "causedBy" not in item]
    status = host.skiff("status", "--timeout=120s", check=False).stdout
    print(status, host.skiff("alerts", "list").stdout, flush=True)
    assert [(row["reason"], len(row["message"]) < 80, "details" in row) for row in rows] == [
        ("BackupFailed", True, True)
    ]
    assert len([line for line in status.splitlines() if line.startswith("FAIL") and "backups" in line]) == 1
