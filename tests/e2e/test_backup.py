"""A deleted namespace returns from a restic repository, with its volume.

`make test SUITE=backup` has the longer cases.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tests.e2e.cluster import Cluster, Kubectl, eventually, need

ENFORCE = "pod-security.kubernetes.io/enforce"
APPLICATION = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: app}
spec:
  selector: {matchLabels: {app: app}}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}
  template:
    metadata:
      labels: {app: app}
      annotations:
        backup.skiff.dev/pre-hook: cp /data/file /data/dump
        backup.skiff.dev/post-hook: '["rm", "/data/dump"]'
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: app
          image: TOOLBOX
          command: [sleep, 1d]
          envFrom: [{secretRef: {name: app}}]
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: app}, stringData: {PASSWORD: hush}}
---
{apiVersion: v1, kind: Service, metadata: {name: app}, spec: {selector: {app: app}, ports: [{port: 80}]}}
""".replace("TOOLBOX", TOOLBOX_IMAGE)


def test_a_deleted_namespace_is_restored(cluster: Cluster, newest: Kubectl, namespace: str, tmp_path: Path) -> None:
    need(shutil.which("restic") is not None, "restic is missing; `make setup` installs it")

    def shell(script: str) -> str:
        return eventually(lambda: newest("exec", "-n", namespace, "app-0", "--", "sh", "-ec", script).stdout, script)

    (tmp_path / "password").write_text("secret\n")
    repository = f"--repository={tmp_path / 'repository'}", f"--password-file={tmp_path / 'password'}"
    newest("label", "namespace", namespace, f"{ENFORCE}=baseline")
    newest("apply", "-n", namespace, "-f-", input=APPLICATION)
    checksum = shell("head -c 5000000 /dev/urandom > /data/file; chown 70:71 /data/file; sha256sum < /data/file")
    cluster.skiff("backup", *repository)
    assert shell("echo later > /data/file; ls /data") == "file\n"

    newest("delete", "namespace", namespace)
    eventually(lambda: namespace not in newest("get", "pv").stdout, "the PersistentVolume is deleted")
    listed = next(line for line in cluster.skiff("volumes", "list").stdout.splitlines() if namespace in line)
    assert Path(listed.split()[-1], "file").read_text() == "later\n"

    cluster.skiff("restore", *repository, f"--namespace={namespace}", "--overwrite-volumes")
    assert newest.json("get", "namespace", namespace)["metadata"]["labels"][ENFORCE] == "baseline"
    assert shell("sha256sum < /data/file; sha256sum < /data/dump") == 2 * checksum
    assert shell("echo $PASSWORD; stat -c %u:%g /data/file") == "hush\n70:71\n"
    claim, owner = newest.json("get", "-n", namespace, "pvc/data-app-0", "sts/app")["items"]
    assert [reference["uid"] for reference in claim["metadata"]["ownerReferences"]] == [owner["metadata"]["uid"]]
    again = cluster.skiff("restore", *repository, f"--namespace={namespace}", "--yes", check=False)
    assert "pass --overwrite-volumes or --keep-volumes" in again.stderr
    newest("label", "namespace", namespace, f"{ENFORCE}-")
    weaker = cluster.skiff("restore", *repository, f"--namespace={namespace}", "--keep-volumes", check=False)
    assert "pass --accept-namespace-labels" in weaker.stderr
