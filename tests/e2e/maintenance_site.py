"""A cluster with PostgreSQL and two web servers, and a client outside of it that records each acknowledged commit."""

import itertools
import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

from apimachinery import Obj
from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tests.e2e.applications import shell
from tests.e2e.databases import TOOLS
from tests.e2e.nodes import get, kubectl
from tests.e2e.pgbench_cluster import POSTGRES_SERVER, postgres_application
from tests.support.hosts.host import Host
from tests.support.waiting import eventually

NODE_PORT = 30432
#: After a crash, the state is "in production".
RECORD_STATE = "pg_controldata | sed -n 's/^Database cluster state: *//p' >> /data/states"


@dataclass
class MaintainedCluster:
    nodes: list[Host]
    client: Host

    @property
    def first(self) -> Host:
        return self.nodes[0]

    def deploy(self) -> None:
        database = postgres_application(TOOLS, "400Mi")
        del database["spec"]["volumeClaimTemplates"][1]
        pod = database["spec"]["template"]["spec"]
        postgres = pod["containers"][0]
        postgres["command"][-1] = RECORD_STATE + POSTGRES_SERVER
        postgres["volumeMounts"] = [m for m in postgres["volumeMounts"] if m["mountPath"] not in ("/ledger", "/mapped")]
        pod |= {"containers": [postgres], "terminationGracePeriodSeconds": 120}
        kubectl(self.first, "create", "-f-", stdin=json.dumps(database))
        kubectl(self.first, "create", "service", "nodeport", "app", "--tcp=5432", f"--node-port={NODE_PORT}")
        kubectl(
            self.first, "create", "deployment", "web", f"--image={TOOLBOX_IMAGE}", "--replicas=2", "--", "web", "80"
        )
        kubectl(self.first, "create", "pdb", "web", "--selector=app=web", "--min-available=1")
        kubectl(self.first, "rollout", "status", "deployment/web")
        self.query("create table if not exists ledger (id int)")
        kubectl(self.first, "wait", "pod/app-0", "--for=condition=Ready", "--timeout=300s")

    def get(self, resource: str) -> Obj:
        return get(self.first, resource)

    def cordoned(self) -> list[str]:
        return [node["metadata"]["name"] for node in self.get("nodes")["items"] if node["spec"].get("unschedulable")]

    def try_query(self, sql: str) -> str:
        addresses = ",".join(node.address for node in self.nodes)
        timeouts = "connect_timeout=5 tcp_user_timeout=20000 keepalives_idle=5 keepalives_interval=5"
        server = f"host={addresses} port={NODE_PORT} user=postgres {timeouts}"
        return self.client.run(TOOLS / "bin/psql", server, "-Atc", sql, check=False).stdout.strip()

    def query(self, sql: str) -> str:
        return eventually(lambda: self.try_query(sql), sql, seconds=300, pause=2)

    @contextmanager
    def losing_no_commit(self, restarts: int) -> Iterator[None]:
        """Commits meanwhile. Checks that all are kept, and that PostgreSQL has shut down cleanly `restarts` times."""
        self.query("truncate ledger")
        shell(self.first, ": > /data/states; echo done")
        is_over = threading.Event()

        def commit() -> set[int]:
            numbers = itertools.takewhile(lambda _: not is_over.wait(0.5), itertools.count())
            return {n for n in numbers if self.try_query(f"insert into ledger values ({n})") == "INSERT 0 1"}

        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(commit)
            try:
                yield
            finally:
                is_over.set()
        acknowledged = writer.result()
        kept = set(map(int, self.query("select id from ledger").split()))
        *states, _ = shell(self.first, "cat /data/states; echo done").splitlines()
        print(f"commits: {len(acknowledged)} acknowledged, {len(acknowledged - kept)} lost; states at start: {states}")
        assert acknowledged
        assert acknowledged <= kept
        assert states == ["shut down"] * restarts
