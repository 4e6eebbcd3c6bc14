"""A deleted namespace returns from a restic repository, with its volume.

`make test SUITE=restores` has the longer cases.
"""

from __future__ import annotations

import json
import re
import shlex
import shutil
from pathlib import Path

import pytest

from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tests.e2e.applications import APPLICATION
from tests.e2e.cluster import Cluster, Kubectl, eventually, need

ENFORCE = "pod-security.kubernetes.io/enforce"


def test_a_deleted_namespace_is_restored(cluster: Cluster, newest: Kubectl, namespace: str, tmp_path: Path) -> None:
    need(shutil.which("restic") is not None, "restic is missing; `make setup` installs it")

    def shell(script: str) -> str:
        return eventually(lambda: newest("exec", "-n", namespace, "app-0", "--", "sh", "-ec", script).stdout, script)

    (tmp_path / "password").write_text("secret\n")
    repository = f"--repository={tmp_path / 'repository'}", f"--password-file={tmp_path / 'password'}"
    newest("label", "namespace", namespace, f"{ENFORCE}=baseline")
    newest("apply", "-n", namespace, "-f-", input=APPLICATION)
    checksum = shell("head -c 5000000 /dev/urandom > /data/file; chown 70:71 /data/file; sha256sum < /data/file")
    cluster.skiff("backup", "create", *repository)
    assert shell("echo later > /data/file; ls /data") == "file\n"

    newest("delete", "namespace", namespace)
    eventually(lambda: namespace not in newest("get", "pv").stdout, "the PersistentVolume is deleted")
    listed = next(line for line in cluster.skiff("volumes", "local").stdout.splitlines() if namespace in line)
    assert Path(listed.split()[-1], "file").read_text() == "later\n"

    cluster.skiff("restore", "namespace", namespace, *repository, "--overwrite-volumes")
    assert newest.json("get", "namespace", namespace)["metadata"]["labels"][ENFORCE] == "baseline"
    assert shell("sha256sum < /data/file; sha256sum < /data/dump") == 2 * checksum
    assert shell("echo $PASSWORD; stat -c %u:%g /data/file") == "hush\n70:71\n"
    claim, owner = newest.json("get", "-n", namespace, "pvc/data-app-0", "sts/app")["items"]
    assert [reference["uid"] for reference in claim["metadata"]["ownerReferences"]] == [owner["metadata"]["uid"]]
    again = cluster.skiff("restore", "namespace", namespace, *repository, check=False)
    assert "pass --overwrite-volumes or --keep-volumes" in again.stderr
    newest("label", "namespace", namespace, f"{ENFORCE}-")
    weaker = cluster.skiff("restore", "namespace", namespace, *repository, "--keep-volumes", check=False)
    assert "pass --accept-namespace-labels" in weaker.stderr


SHARING = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: photos}
spec:
  selector: {matchLabels: {app: photos}}
  template:
    metadata: {labels: {app: photos}}
    spec:
      terminationGracePeriodSeconds: 0
      volumes: [{name: photos, hostPath: {path: DIRECTORY}}]
      containers:
        - name: photos
          image: TOOLBOX
          command: [sh, -c, 'touch /photos/$OWN; sleep 1d']
          env: [{name: OWN, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}]
          volumeMounts: [{name: photos, mountPath: /photos}]
---
{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: web}, spec: {hostnames: [a.example]}}
""".replace("TOOLBOX", TOOLBOX_IMAGE)


def test_a_copy_leaves_its_original_alone(cluster: Cluster, newest: Kubectl, namespace: str, tmp_path: Path) -> None:
    need(shutil.which("restic") is not None, "restic is missing; `make setup` installs it")

    def shell(where: str, script: str) -> str:
        return eventually(lambda: newest("exec", "-n", where, "app-0", "--", "sh", "-ec", script).stdout, script)

    copy = f"{namespace}-copy"
    (photos := tmp_path / "photos").mkdir()
    (tmp_path / "password").write_text("secret\n")
    repository = f"--repository={tmp_path / 'repository'}", f"--password-file={tmp_path / 'password'}"
    newest("apply", "-n", namespace, "-f-", input=f"{APPLICATION}---{SHARING.replace('DIRECTORY', str(photos))}")
    route = newest.json("get", "-n", namespace, "httproute/web")
    owner = {"apiVersion": route["apiVersion"], "kind": "HTTPRoute", "name": "web", "uid": route["metadata"]["uid"]}
    newest("patch", "-n", namespace, "secret/app", "-p", json.dumps({"metadata": {"ownerReferences": [owner]}}))
    shell(namespace, "echo saved | tee /data/file")
    cluster.skiff("backup", "create", *repository)
    restore = "restore", "namespace", namespace, *repository, f"--as={copy}"
    try:
        print(output := cluster.skiff(*restore).stdout)
        assert shell(copy, "cat /data/file; echo changed > /data/file") == "saved\n"
        assert newest("get", "-n", copy, "pods,httproutes", "-o=name").stdout == "pod/app-0\n"
        assert not (photos / copy).exists()

        start, include = map(shlex.split, re.findall("`(.*?)`", output)[-2:])
        newest(*start[1:])
        eventually((photos / copy).exists, "the copy's pod writes")
        cluster.skiff(*restore, *include)
        secret, route = newest.json("get", "-n", copy, "secret/app", "httproute/web")["items"]
        assert secret["metadata"]["ownerReferences"][0]["uid"] == route["metadata"]["uid"]
        assert [shell(where, "cat /data/file") for where in (namespace, copy)] == ["saved\n", "changed\n"]
    finally:
        newest("delete", "namespace", copy, "--ignore-not-found", "--wait=false")


#: At any one moment, the sizes of the two files differ by one byte at most.
WRITER = "while :; do echo >> /data/first; echo >> /data/second; done"


@pytest.mark.long
@pytest.mark.timeout(300)
def test_the_pause_captures_a_busy_volume_at_one_moment(
    cluster: Cluster, newest: Kubectl, namespace: str, tmp_path: Path
) -> None:
    """The suite `vm` runs this with systemd and cgroup v2, whose freezer has another interface."""

    def shell(script: str) -> str:
        return eventually(lambda: newest("exec", "-n", namespace, "app-0", "--", "sh", "-ec", script).stdout, script)

    def sizes() -> list[int]:
        return [int(size) for size in shell("stat -c %s /data/first /data/second").split()]

    cluster.run("sh", "-ec", f"mkdir -p {tmp_path}; echo secret > {tmp_path}/password")
    repository = f"--repository={tmp_path / 'repository'}", f"--password-file={tmp_path / 'password'}"
    application = re.sub(r"backup.skiff.dev/pre-hook.*\n.*", "backup.skiff.dev/max-pause: 1m", APPLICATION)
    newest("apply", "-n", namespace, "-f-", input=application)
    shell(f"setsid sh -c '{WRITER}' < /dev/null > /dev/null 2>&1 & echo started")
    before, _ = sizes()
    cluster.skiff("backup", "create", *repository, timeout=600)
    listed = cluster.skiff("backup", "show", *repository).stdout
    assert re.search(f"{namespace}/data-app-0 .* consistent;paused=", listed)
    after, _ = sizes()
    eventually(lambda: sizes()[0] > after, "the pod writes again")

    cluster.skiff("restore", "pvc", f"{namespace}/data-app-0", *repository, "--overwrite-volumes", timeout=600)
    first, second = sizes()
    assert before < first < after
    assert first - second in (0, 1)
