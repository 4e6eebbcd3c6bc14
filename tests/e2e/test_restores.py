"""`make test SUITE=restores`: a failed upgrade is rolled back, and a Compose project returns on a new host.

The tests share a cluster, and run in order.
Hosts share their mounts, so a host's disk is only mounted in its turn.
"""

import hashlib
import json
import re
import shlex
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tests.e2e.applications import shell
from tests.e2e.backups import backup_id, prepare_repository, repository_flags, suggested
from tests.e2e.databases import POSTGRES_STATEFULSET, TOOLS, write_postgres_context
from tests.e2e.nodes import join, kubectl, skiff, up
from tests.support.hosts.host import SKIFF, Host
from tests.support.hosts.network import lan_hosts
from tests.support.waiting import eventually

pytestmark = [pytest.mark.opt_in("SKIFF_TEST_TOOLS"), pytest.mark.incremental, pytest.mark.timeout(2400)]
#: Version 2 migrates the schema at its start, and version 1 refuses that schema.
VERSIONS = {
    1: "psql -c 'create table if not exists orders (n int, price text)'; psql -c 'select price from orders limit 0'",
    2: "psql -c 'alter table orders rename price to amount' || psql -c 'select amount from orders limit 0'",
}
START = "until psql -c 'select 1'; do sleep 1; done; {}; touch /dev/shm/ready; exec sleep 1d"
SHOP = """
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {selector: {app: app}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {runAsUser: 70}
      nodeSelector: {kubernetes.io/hostname: a}
      containers:
        - name: shop
          image: skiff.local/shop:1
          env: [{name: PGHOST, value: db}, {name: PGCONNECT_TIMEOUT, value: "2"}]
          readinessProbe: {exec: {command: [cat, /dev/shm/ready]}, periodSeconds: 2, timeoutSeconds: 10}
"""
COMPOSE = f"""
name: photos
services:
  db:
    image: skiff.local/postgres:1
    user: "70"
    command: [sh, -ec, "[ -d $$PGDATA ] || initdb --no-sync; exec postgres -k $$PGHOST"]
    volumes: [./db:/data]
    restart: always
    stop_grace_period: 3s
  web:
    image: {TOOLBOX_IMAGE}
    command: [sleep, 1d]
    volumes: [./library:/library, /etc/localtime:/etc/localtime]
    restart: always
    stop_grace_period: 1s
"""
BUILT_SERVICE = """
name: blog
services:
  web: {build: ., command: [sleep, 1d], volumes: [/data], restart: always, stop_grace_period: 1s}
"""
ON_WORKER = f"""
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: app}}
spec:
  selector: {{matchLabels: {{app: app}}}}
  template:
    metadata: {{labels: {{app: app}}}}
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: {{kubernetes.io/hostname: w}}
      containers:
        - name: app
          image: {TOOLBOX_IMAGE}
          command: [sleep, 1d]
          volumeMounts:
            - {{name: data, mountPath: /data}}
            - {{name: sized, mountPath: /sized}}
            - {{name: host, mountPath: /host}}
      volumes: [{{name: host, hostPath: {{path: DISK}}}}]
  volumeClaimTemplates:
    - metadata: {{name: data, annotations: {{backup.skiff.dev/exclude-paths: cache}}}}
      spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}
    - metadata: {{name: sized, annotations: {{backup.skiff.dev/exclude-paths: cache}}}}
      spec: {{storageClassName: sized, accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 300Mi}}}}}}
"""
ROWS = "insert into orders select n, md5(random()::text) from generate_series(1, 20000) n"


@dataclass
class ShopHosts:
    a: Host
    worker: Host
    new: Host
    disk: Path

    @property
    def repository(self) -> tuple[str, str]:
        return repository_flags(self.a)

    def back_up(self) -> str:
        return backup_id(skiff(self.a, "backup", "schedule", "run"))

    def build_shop(self, version: int, tag: str) -> None:
        (context := self.disk.with_name(f"shop-{version}")).mkdir(exist_ok=True)
        command = json.dumps(["sh", "-ec", START.format(VERSIONS[version])])
        (context / "Dockerfile").write_text(f"FROM skiff.local/postgres:1\nCMD {command}\n")
        skiff(self.a, "image", "build", "-t", f"skiff.local/shop:{tag}", str(context))

    def wait_for_shop(self) -> None:
        kubectl(self.a, "rollout", "status", "-nshop", "deployment/shop")

    def database(self) -> str:
        """Returns a checksum of its schema and rows."""
        dump = re.sub(r"\n\\(un)?restrict \w+", "", shell(self.a, "pg_dump", "shop"))
        print(f"{len(dump)} bytes, SHA-256 {(checksum := hashlib.sha256(dump.encode()).hexdigest())}")
        assert len(dump) > 500_000
        return checksum


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ShopHosts]:
    with lan_hosts("10.89.71", "a", "w", "new") as (a, worker, new):
        created = ShopHosts(a, worker, new, a.directory.with_name("disk"))
        created.disk.mkdir()
        prepare_repository(a)
        up(a)
        write_postgres_context(context := tmp_path_factory.mktemp("postgres"))
        skiff(a, "image", "build", "-t", "skiff.local/postgres:1", str(context))
        skiff(a, "backup", "schedule", "set", *created.repository, "--keep=9")
        yield created
        a.run("umount", "--lazy", created.disk, check=False)


def mount_disk(host: Host, point: Path) -> None:
    host.run("umount", "--lazy", point, check=False)
    image = point.with_name(f"{host.name}.img")
    host.sh(f"truncate -s 1G {image} && mkfs.ext4 -q {image} && mount -o loop {image} {point}")


def test_a_compose_project_with_bind_mounts_returns_on_a_new_host(lab: ShopHosts) -> None:
    old, new, project = lab.a, lab.new, lab.disk / "photos"

    def compose(words: str) -> str:
        variables = f"KUBECONFIG={old.kubeconfigs}/admin.conf PATH=$PATH:{TOOLS}/bin"
        return old.run("sh", "-c", f"cd {project}; {variables} {SKIFF} compose {words}", timeout=900).stdout

    def run(host: Host, service: str, script: str) -> str:
        words = "exec", "-nphotos", f"deployment/{service}", "--", "sh", "-ec", script
        return eventually(lambda: kubectl(host, *words), script, seconds=300, pause=2, retry_on=(AssertionError,))

    def checksums(host: Host) -> list[str]:
        return [
            run(host, "db", "psql -c 'table orders' > /dev/shm/t; sha256sum /dev/shm/t"),
            run(host, "web", "sha256sum /library/*"),
        ]

    mount_disk(old, lab.disk)
    old.sh(f"install -d -o 70 {project}/db; echo {shlex.quote(COMPOSE)} > {project}/compose.yaml")
    include = suggested(compose("up"), "backup schedule set")
    assert include[3:] == [f"--include-path={project}/{name}" for name in ("db", "library")]
    assert old.skiff("volumes", "status").stderr.count("is not backed up") == 2
    assert f"a:{project}/db" in old.run(SKIFF, "status", "--timeout=5m", check=False, timeout=600).stdout
    skiff(old, *include)
    assert "not backed up" not in compose("up") + skiff(old, "volumes", "status")
    run(old, "db", f"{VERSIONS[1]}; psql -c '{ROWS}' -c 'create table busy (n int)'")
    run(old, "web", "for n in $(seq 50); do head -c 200000 /dev/urandom > /library/$n.jpg; done; echo done")
    run(old, "db", "(while sleep 0.5; do psql -c 'insert into busy values (1)'; done) >/dev/null 2>&1 & echo started")
    expected = checksums(old)
    assert f"paused the pods of a:{project}/db" in skiff(old, "backup", "schedule", "run")
    assert "uses" in skiff(old, "restore", "directory", f"{project}/db", "--yes", code=1)
    compose("down")
    old.run("umount", "--lazy", lab.disk)

    command = "restore", "cluster", *lab.repository, "--node=a", "--yes", "--keep-volumes"
    assert "is not mounted" in skiff(new, *command, code=3)
    assert not any(lab.disk.iterdir())
    mount_disk(new, lab.disk)
    skiff(new, *command)
    up(new)
    assert checksums(new) == expected
    skiff(new, "delete", "--yes")
    skiff(old, *(word.replace("--include", "--remove") for word in include))


def test_a_migration_is_rolled_back_and_that_is_undone(lab: ShopHosts) -> None:
    a = lab.a
    for version in VERSIONS:
        lab.build_shop(version, str(version))
    listen = "echo host all all all trust >> $PGDATA/pg_hba.conf; exec postgres -h 0.0.0.0"
    kubectl(a, "create", "namespace", "shop")
    kubectl(a, "apply", "-nshop", "-f-", stdin=f"{POSTGRES_STATEFULSET.replace('exec postgres', listen)}---{SHOP}")
    lab.wait_for_shop()
    shell(a, f"psql -c '{ROWS}'", "shop")
    first, backup = lab.database(), lab.back_up()
    kubectl(a, "set", "image", "-nshop", "deployment/shop", "shop=skiff.local/shop:2")
    lab.wait_for_shop()
    shell(a, f"psql -c '{ROWS}' -c 'select amount from orders limit 0'", "shop")
    second, command = lab.database(), ("rollback", "-nshop", f"--backup={backup}")

    assert "deployments.apps/shop differs from the backup" in skiff(a, "restore", "namespace", "shop", code=1)
    pods = kubectl(a, "get", "pod/app-0", "-nshop", "-ojsonpath={.metadata.uid}")
    assert "revert deployments.apps/shop" in skiff(a, *command, "--dry-run")
    assert pods == kubectl(a, "get", "pod/app-0", "-nshop", "-ojsonpath={.metadata.uid}")
    repository = lab.disk.with_name("repository")
    a.sh(f"mount -o bind,ro {repository}/snapshots {repository}/snapshots")
    assert "nothing was changed" in skiff(a, *command, "--yes", code=1)
    a.sh(f"umount {repository}/snapshots")
    lab.wait_for_shop()
    assert lab.database() == second

    undo = suggested(kill_at(a, "is on node a", *command, "--yes"), "rollback")
    assert suggested(skiff(a, "restore", "follow", "namespace-shop"), "rollback") == undo
    assert lab.database() == first
    skiff(a, *undo, "--yes")
    assert lab.database() == second
    assert "shop:2" in kubectl(a, "get", "-nshop", "deployment/shop", "-owide")


def kill_at(host: Host, text: str, *words: str) -> str:
    """Runs skiff until it prints a text, and returns its output."""
    output = ""
    with subprocess.Popen(
        host.command("sh", "-c", 'echo $$; exec "$@"', "sh", SKIFF, *words), stdout=subprocess.PIPE, text=True
    ) as process:
        for line in process.stdout or ():
            output += line
            if text in line:
                host.sh(f"kill -9 {output.split()[0]}")
                return output
    raise AssertionError(output)


def test_an_upgrade_under_the_same_tag_is_rolled_back(lab: ShopHosts) -> None:
    a = lab.a
    shell(a, "psql -c 'alter table orders rename amount to price'", "shop")
    kubectl(a, "set", "image", "-nshop", "deployment/shop", "shop=skiff.local/shop:1")
    lab.wait_for_shop()
    first, backup = lab.database(), lab.back_up()
    lab.build_shop(2, "1")
    kubectl(a, "rollout", "restart", "-nshop", "deployment/shop")
    lab.wait_for_shop()
    assert lab.database() != first
    skiff(a, "rollback", "-nshop", f"--backup={backup}", "--yes")
    assert lab.database() == first
    kubectl(a, "delete", "namespace", "shop")


def test_a_rebuilt_compose_service_is_rolled_back_and_its_image_stays(lab: ShopHosts) -> None:
    a, project = lab.a, lab.disk.with_name("blog")
    project.mkdir()
    (project / "compose.yaml").write_text(BUILT_SERVICE)

    def deploy(version: int, command: str = "up") -> None:
        (project / "Dockerfile").write_text(f"FROM {TOOLBOX_IMAGE}\nENV VERSION={version}\n")
        variables = f"KUBECONFIG={a.kubeconfigs}/admin.conf PATH=$PATH:{TOOLS}/bin"
        a.run("sh", "-c", f"cd {project}; {variables} {SKIFF} compose {command}", timeout=900)

    def running_version() -> str:
        return kubectl(a, "exec", "-nblog", "deployment/web", "--", "sh", "-c", "echo $VERSION").strip()

    def roll_back(backup: str) -> str:
        skiff(a, "rollback", "-nblog", f"--backup={backup}", "--yes")
        assert running_version() == "1"
        return kubectl(a, "get", "-nblog", "deployment/web", "-ojsonpath={..containers[0].image}").strip()

    deploy(1)
    first = lab.back_up()
    deploy(2, "build")  # the pod keeps running, as after a failed migration
    tag = roll_back(first)
    skiff(a, "image", "prune")
    assert tag in skiff(a, "image", "list", "--output=json")
    second = lab.back_up()

    for backup in (first, second):  # each has the image
        deploy(2)
        assert running_version() == "2"
        skiff(a, "image", "rm", tag)
        assert roll_back(backup) == tag
    kubectl(a, "delete", "namespace", "blog")


def test_a_workers_volumes_and_mount_point_keep_their_excluded_directories(lab: ShopHosts) -> None:
    a, disk = lab.a, f"w:{lab.disk}"

    def write(text: str) -> None:
        shell(
            a, f"for d in /data /sized /host; do mkdir -p $d/cache; echo {text} | tee $d/file $d/cache/file; done", "w"
        )

    def read() -> list[str]:
        return shell(a, "for d in /data /sized /host; do cat $d/file $d/cache/file; done", "w").split()

    mount_disk(lab.worker, lab.disk)
    join(a, lab.worker)
    skiff(lab.worker, "up", "--no-kubeconfig", "--pool-size=2Gi")
    kubectl(a, "create", "namespace", "w")
    kubectl(a, "apply", "-nw", "-f-", stdin=ON_WORKER.replace("DISK", str(lab.disk)))
    write("old")
    assert "does not exist" in skiff(a, "backup", "schedule", "set", f"--include-path={disk}/typo", code=1)
    skiff(a, "backup", "schedule", "set", f"--include-path={disk}", f"--exclude-path={disk}/cache")
    command = "rollback", "-nw", f"--backup={lab.back_up()}", "--yes"
    assert re.search(r"w/data-app-0 +cache/", skiff(a, "volumes", "status"))
    write("new")
    assert a.skiff("backup", "extract", disk, "file", "-").stdout == "old\n"
    assert "--host-path" in skiff(a, *command, code=1)
    output = skiff(a, *command, f"--host-path={disk}")
    assert read() == ["old", "new"] * 3
    skiff(a, *suggested(output, "rollback"), "--yes")
    assert read() == ["new", "new"] * 3
    skiff(a, "backup", "verify")
