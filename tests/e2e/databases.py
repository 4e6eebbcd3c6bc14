"""PostgreSQL and SQLite in pods, and the checks of their restored volumes.

The programs are those of the conda environment SKIFF_TEST_TOOLS, which pods get as hostPath volumes or in an image.
"""

import json
import os
import re
import shutil
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tests.e2e.nodes import kubectl
from tests.support.hosts.host import Host

TOOLS = Path(os.environ.get("SKIFF_TEST_TOOLS", ""))
ENVIRONMENT = {"PATH": "/opt/bin:/bin:/usr/bin", "PGHOST": "/tmp", "PGUSER": "postgres", "PGDATA": "/data/pg"}
#: The host's directories by their mount path in a pod. The programs find their own files by their original path.
TOOL_PATHS = {"/opt": TOOLS, str(TOOLS): TOOLS} | {
    path: Path(path) for path in ("/lib", "/lib64") if os.path.isdir(path)
}
ROWS = 200_000
#: 50 MB in WAL mode, with up to 20 transfers between random accounts a second.
SQLITE = f"""
sqlite3 /data/app.db "pragma journal_mode=wal; create table accounts(id integer primary key, balance, filler);
  insert into accounts select value, 100, randomblob(220) from generate_series(0, {ROWS - 1});
  create index by_balance on accounts(balance)"
touch /tmp/ready
move() {{ echo "update accounts set balance = balance $1 where id = $(((RANDOM * 32768 + RANDOM) % {ROWS}));"; }}
while sleep 0.05; do amount=$RANDOM; echo 'begin;'; move +$amount; move -$amount; echo 'commit;'; done |
  sqlite3 -bail -cmd '.timeout 60000' /data/app.db
"""
POSTGRES_CHECK = """
rm -f $PGDATA/postmaster.pid; export PGHOST=/dev/shm
pg_ctl -sw -t 600 -l /dev/shm/log start -o '-k /dev/shm -F' || { tail -n 5 /dev/shm/log; exit 1; }
pg_amcheck --install-missing --heapallindexed -s public
psql -Atc "select count(*), (select sum(delta) from pgbench_history) = all(array[sum(abalance),
  (select sum(tbalance) from pgbench_tellers), (select sum(bbalance) from pgbench_branches)]) from pgbench_accounts"
"""
#: Runs the image of `write_postgres_context`.
POSTGRES_STATEFULSET = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: app}
spec:
  selector: {matchLabels: {app: app}}
  template:
    metadata:
      labels: {app: app}
      annotations: {backup.skiff.dev/pre-hook: pg_dump -f /data/dump.sql && psql -c checkpoint}
    spec:
      securityContext: {runAsUser: 70}
      containers:
        - name: app
          image: skiff.local/postgres:1
          command: [sh, -ec, "[ -d $PGDATA ] || initdb --no-sync; exec postgres -k $PGHOST -c max_wal_size=64MB"]
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""


def write_postgres_context(context: Path) -> None:
    files = [TOOLS / "bin" / name for name in ("postgres", "initdb", "psql", "pg_dump")]
    files += [TOOLS / "lib/plpgsql.so", TOOLS / "lib/dict_snowball.so"]
    libraries = re.findall(r"(/\S+) \(0x", subprocess.check_output(["ldd", *files], text=True))
    for path in {os.path.normpath(path) for path in (*map(str, files), *libraries)}:
        (target := context / f"root{path}").parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, target)
    unused = shutil.ignore_patterns("doc", "man", "terminfo", "locale")
    shutil.copytree(TOOLS / "share", context / f"root{TOOLS}/share", ignore=unused)
    (context / "root/etc").mkdir()
    (context / "root/etc/passwd").write_text("postgres:x:70:70::/data:/bin/sh\n")
    environment = f"PATH={TOOLS}/bin:/bin:/usr/bin PGDATA=/data/pg PGHOST=/dev/shm"
    (context / "Dockerfile").write_text(f"FROM {TOOLBOX_IMAGE}\nCOPY root /\nENV {environment}\n")


def deploy_script(control_plane: Host, node: Host, script: str, tools: Path = TOOLS, user: int = 65534) -> None:
    """Runs a script in the pod app-0, in a namespace of the node's name. One failed probe would end the pod."""
    paths = {
        "/opt": tools,
        str(tools): tools,
        **{path: Path(path) for path in ("/lib", "/lib64") if os.path.isdir(path)},
    }
    mounts = [{"name": f"v{index}", "mountPath": path, "readOnly": True} for index, path in enumerate(paths)]
    volumes = [{"name": f"v{index}", "hostPath": {"path": str(path)}} for index, path in enumerate(paths.values())]
    container = {
        "name": "app",
        "image": TOOLBOX_IMAGE,
        "command": ["sh", "-ec", script],
        "env": [{"name": name, "value": value} for name, value in ENVIRONMENT.items()],
        "livenessProbe": {
            "exec": {"command": ["true"]},
            "periodSeconds": 2,
            "timeoutSeconds": 60,
            "failureThreshold": 1,
        },
        "volumeMounts": [*mounts, {"name": "data", "mountPath": "/data"}],
    }
    pod = {
        "nodeSelector": {"kubernetes.io/hostname": node.name},
        "restartPolicy": "Never",
        "securityContext": {"runAsUser": user},
        "containers": [container],
        "volumes": [*volumes, {"name": "data", "persistentVolumeClaim": {"claimName": "app-0"}}],
    }
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    kubectl(control_plane, "create", "namespace", node.name)
    for kind, spec in (("PersistentVolumeClaim", claim), ("Pod", pod)):
        body = {"apiVersion": "v1", "kind": kind, "metadata": {"name": "app-0"}, "spec": spec}
        kubectl(control_plane, "create", "-n", node.name, "-f-", stdin=json.dumps(body))


def sqlite_damage(volume: Path) -> str:
    with closing(sqlite3.connect(volume / "app.db")) as database:
        try:
            [(verdict,)] = database.execute("pragma integrity_check(1)")
            [totals] = database.execute("select sum(balance), max(balance) > 100 from accounts not indexed")
        except sqlite3.DatabaseError as error:
            return str(error)
    return "" if (verdict, totals) == ("ok", (100 * ROWS, 1)) else f"{verdict} {totals}"


def run_on_postgres_volume(volume: Path, commands: str) -> subprocess.CompletedProcess[str]:
    """Runs shell commands as the owner of a restored database. Their processes end with them."""
    # Nothing may hide TOOLS, which can be below /tmp: PostgreSQL reads its time zones there.
    mount = f"mount --bind {TOOLS} /opt; mount --bind {volume} /mnt; mount -t tmpfs shm /dev/shm"
    script = f'{mount}; ip link set lo up; exec setpriv --reuid=65534 --regid=65534 --clear-groups sh -ec "$0"'
    command = "unshare", "--mount", "--net", "--ipc", "--pid", "--fork", "sh", "-ec", script, commands
    return subprocess.run(command, env=ENVIRONMENT | {"PGDATA": "/mnt/pg"}, cwd="/", capture_output=True, text=True)
