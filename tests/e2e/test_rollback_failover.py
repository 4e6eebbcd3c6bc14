"""`make test SUITE=restores`: a worker is lost between a rollback and the next backup.

The tests share the cluster, and run in order.
"""

import json
import re
from collections.abc import Iterator

import pytest

from apimachinery import Obj
from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tests.e2e.applications import shell
from tests.e2e.backups import backup_id, prepare_repository, repository_flags
from tests.e2e.nodes import join, kubectl, skiff, up
from tests.support.hosts.host import Host
from tests.support.hosts.network import lan_hosts
from tests.support.waiting import eventually

pytestmark = [pytest.mark.opt_in, pytest.mark.incremental, pytest.mark.timeout(1200)]
#: It migrates older data, and exits after a moment if they are newer. It has no probe.
SCRIPT = """
[ -e /data/schema ] || echo 0 > /data/schema
if [ "$(cat /data/schema)" -gt "$VERSION" ]; then sleep 4; echo schema too new; exit 1; fi
echo "$VERSION" > /data/schema; exec sleep 86400
"""


def application(version: int) -> Obj:
    container = {
        "name": "app",
        "image": TOOLBOX_IMAGE,
        "command": ["sh", "-ec", SCRIPT],
        "env": [{"name": "VERSION", "value": str(version)}],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    pod = {"terminationGracePeriodSeconds": 1, "containers": [container]}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    spec = {
        "selector": {"matchLabels": {"app": "app"}},
        "template": {"metadata": {"labels": {"app": "app"}}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    }
    return {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "app"}, "spec": spec}


class UpgradedShop:
    """The application runs on the worker. Version 1 is in the backup `good`, and version 2 in `rejected`."""

    def __init__(self, server: Host, worker: Host) -> None:
        self.server, self.worker = server, worker
        prepare_repository(server)
        up(server)
        join(server, worker)
        kubectl(server, "cordon", server.name)
        kubectl(server, "create", "namespace", "shop")
        skiff(server, "backup", "schedule", "set", *repository_flags(server))
        self.good, self.rejected = self.deploy_and_back_up(1), self.deploy_and_back_up(2)
        kubectl(server, "uncordon", server.name)

    def schema(self) -> str:
        return shell(self.server, "cat /data/schema", "shop")

    def deploy_and_back_up(self, version: int) -> str:
        kubectl(self.server, "apply", "-nshop", "-f-", stdin=json.dumps(application(version)))
        eventually(lambda: self.schema() == str(version), f"version {version} runs", seconds=120, pause=1)
        return backup_id(skiff(self.server, "backup", "schedule", "run"))


@pytest.fixture(scope="module")
def site() -> Iterator[UpgradedShop]:
    with lan_hosts("10.89.57", "a", "w") as hosts:
        yield UpgradedShop(*hosts)


def test_a_failover_continues_from_the_backup_of_the_rollback(site: UpgradedShop) -> None:
    skiff(site.server, "rollback", "-nshop", f"--backup={site.good}", "--yes")
    assert site.schema() == "1"
    site.worker.lose_power()
    output = skiff(site.server, "volumes", "failover", site.worker.name, "--yes")
    assert re.search(rf"from backup {site.good} .*; newer: backup {site.rejected}", output)
    assert "came to this node" not in output
    assert f"are Ready on node {site.server.name}" in output
    assert site.schema() == "1"


def test_pods_that_crash_after_a_moment_do_not_pass_for_ready(site: UpgradedShop) -> None:
    flags = "pvc", "shop/data-app-0", f"--backup={site.rejected}", "--overwrite-volumes", "--timeout=0"
    skiff(site.server, "restore", *flags)
    skiff(site.worker, "up", "--no-kubeconfig")
    kubectl(site.server, "wait", f"node/{site.worker.name}", "--for=condition=Ready", "--timeout=180s")
    eventually(lambda: "out-of-service" not in kubectl(site.server, "get", "nodes", "-ojson"), "no taint", seconds=60)
    words = "volumes", "migrate", "shop/data-app-0", f"--to={site.worker.name}", "--wait=30s"
    assert "are Ready" not in skiff(site.server, *words, code=3)
