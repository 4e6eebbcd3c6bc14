"""Part of `make test SUITE=sized-volumes`: a lost image is reported and restored, and a failover fills no pool."""

import pytest
import yaml

from contracts.sized_volumes import PoolReport
from skiff.node.config.settings import Layout
from skiff.operations.cluster import Volume
from tests.e2e.applications import APPLICATION, shell
from tests.e2e.backups import repository_flags, write_password
from tests.e2e.nodes import get, join, kubectl, skiff, up
from tests.support.hosts.host import Host
from tests.support.hosts.network import lan_hosts
from tests.support.waiting import eventually

pytestmark = [pytest.mark.opt_in, pytest.mark.timeout(1800)]
NAMESPACES = "x", "y"


def volumes(host: Host) -> dict[str, Volume]:
    found = map(Volume, get(host, "pv")["items"])
    return {volume.claim.namespace: volume for volume in found}


def available(host: Host, node: str) -> int:
    pool = PoolReport.parse(get(host, "node", node)["metadata"]["annotations"])
    return pool.available if pool else 0


def test_volumes_return_after_the_loss_of_an_image_and_of_their_node() -> None:
    with lan_hosts("10.89.87", "a", "b", "c") as (a, b, c):
        up(a)
        for worker in (b, c):
            join(a, worker)
        skiff(c, "up", "--pool-size=2Gi")
        objects = list(yaml.safe_load_all(APPLICATION))
        claim = objects[0]["spec"]["volumeClaimTemplates"][0]["spec"]
        claim |= {"storageClassName": "sized", "resources": {"requests": {"storage": "400Mi"}}}
        for namespace in NAMESPACES:
            kubectl(a, "create", "namespace", namespace)
            kubectl(a, "apply", "-n", namespace, "-f-", stdin=yaml.safe_dump_all(objects))
            shell(a, f"echo {namespace} | tee /data/file", namespace)
        for host in (a, b):
            skiff(host, "up", "--pool-size=1Gi", "--no-kubeconfig")  # for one volume
        write_password(a)
        skiff(a, "backup", "schedule", "set", *repository_flags(a), "--every=12h")

        kubectl(a, "scale", "-nx", "statefulset/app", "--replicas=0")
        kubectl(a, "wait", "-nx", "pod/app-0", "--for=delete", "--timeout=300s")
        link = Layout.of(c.directory).default_volumes / volumes(a)["x"].name
        assert c.run("sh", "-c", f'rm "$(realpath {link})"').returncode == 0
        eventually(lambda: "Missing" in skiff(a, "volumes", "status"), "the loss is reported", seconds=180, pause=10)
        assert skiff(a, "volumes", "status").count("Missing") == 1
        assert "skiff restore pvc x/data-app-0" in skiff(a, "status", "--timeout=120s", code=1)
        skiff(a, "restore", "pvc", "x/data-app-0")
        assert "Missing" not in skiff(a, "volumes", "status")
        kubectl(a, "scale", "-nx", "statefulset/app", "--replicas=1")
        assert shell(a, "cat /data/file", "x") == "x"

        c.lose_power()
        skiff(a, "volumes", "failover", "c", "--yes")
        assert {volume.node for volume in volumes(a).values()} == {"a", "b"}
        skiff(b, "up", "--pool-size=2Gi")
        eventually(lambda: available(a, "b") > 1 << 30, "the larger pool is reported", seconds=90, pause=2)
        skiff(a, "volumes", "migrate", "--from=a")
        assert tuple(shell(a, "cat /data/file", namespace) for namespace in NAMESPACES) == NAMESPACES
