"""The steps of clusters with two workers, between which an application is migrated, replicated and failed over.

`ledger.py` judges the data. The API is read only to act as an administrator would, and to see that all has settled.
"""

import contextlib
import hashlib
import re
import socket
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

from apimachinery import timestamps
from contracts.sized_volumes import PoolReport
from contracts.storage_operations import BACKUPS, TRANSFERS, Phase
from contracts.volume_records import REPLICATE, REPLICATION_INTERVAL, Copy, Hold
from skiff.operations import protocol
from skiff.operations.cluster import Volume, is_ready
from skiff.repository import worker_passwords
from skiff.restore.node.isolation import RETAINED_LABEL
from tests.chaos.lifecycle import breakpoints, ledger
from tests.chaos.lifecycle.hosts import DIRECTORIES, NAS, LifecycleHost, Result
from tests.chaos.lifecycle.ledger import CLAIMS, NAMESPACE, VOLUMES, AcceptedLoss, Ledger
from tests.chaos.lifecycle.restored_copy import FOLLOW_SECONDS, RestoredCopy
from tests.chaos.lifecycle.scenario import FILE, PASSWORD, Node, Scenario
from tests.chaos.lifecycle.steps import STORAGE_KINDS, Step
from tests.chaos.lifecycle.workload import ViolationError, after_recovery
from tests.support.restic_repository import create_repository

CLAIM = f"{NAMESPACE}/{CLAIMS['a']}"
SHARED_REPOSITORY = (f"--repository={NAS}/repository", "--password-file=/var/log/password")
#: A partition or a full disk lasts until the command has ended, or until its connections must have timed out.
FAULT_SECONDS = protocol.TIMEOUT_SECONDS + 15
#: Patterns for the command lines of the processes that a fault kills.
PROCESSES = {
    "command": r"bin/skiff (volumes|backup|restore) ",
    "agent": r"skiff\.storage\.agent ",
    "kubelet": r"-m (kubelet|skiff\.sized_volumes)\b",
}
KUBELET_PORT = 10250
#: The packs with directory listings are smaller.
MIN_DATA_PACK_BYTES = 100_000


class StorageScenario(Scenario):
    storage_class = "standard"

    def __init__(
        self, hosts: Sequence[LifecycleHost], workers: Sequence[LifecycleHost], skiff: str, say: Callable[[str], None]
    ) -> None:
        super().__init__(hosts, workers, skiff, say)
        self._ledger = Ledger(hosts[0].system.logs.parent)
        self._repository = hosts[0].nas / "repository"
        self._server = self._control_plane[0]
        self._is_deployed = False
        self._is_scheduled = False
        #: Only a restore of the datastore excuses a conflict.
        self._may_conflict = False
        self._hits = Counter[str]()

    def create(self, older_skiff: str | None) -> None:
        super().create(older_skiff)
        create_repository(self._repository, PASSWORD)  # with a cheap key
        names = [worker.host.name for worker in self._workers]
        for name in names:
            create_repository(self._repository / f"worker-{name}", worker_passwords.derive(PASSWORD, name))
        server = self._server.host
        self._api.request(server, "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
        self._api.request(
            server, f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets", ledger.stateful_set(names, self.storage_class)
        )
        self._is_deployed = True
        self._verify()

    def perform(self, step: Step) -> None:
        if step.kind in STORAGE_KINDS:
            self._step, self._errors = step, 0
            self._start(*self._nodes)
        super().perform(step)

    def summary(self) -> str:
        containers = self._ledger.containers()
        records = sum(len(container.synced) for container in containers)
        hits = "".join(f"\n{count:10} x {hit}" for hit, count in sorted(self._hits.items()))
        return f"{super().summary()}, starts of the moving pod: {len(containers)}, its records: {records}{hits}"

    def _flags(self, node: Node) -> tuple[str, ...]:
        flags = *super()._flags(node), "--extra-config=kubelet.node-lease-duration-seconds=12"
        return flags if node.is_worker else (*flags, "--extra-config=controller_manager.node-monitor-grace-period=15s")

    def _restore(self, node: Node, source: tuple[str, ...], datastore: bool = True) -> None:
        super()._restore(node, source, datastore)
        self._may_conflict |= datastore
        self._is_scheduled = False

    def _verify(self) -> None:
        if self._is_deployed and all(node.running for node in self._nodes):
            self._wait("the volumes to settle", self._unsettled)
            self._wait_for_writes()
            self._may_conflict = False
        self._ledger.check()
        super()._verify()

    # -- Steps

    def migrate(self, node: Node) -> None:
        _, destination = self._source_and_destination()
        result = self._disrupt(node, "volumes", "migrate", CLAIM, f"--to={destination.host.name}", "--wait=0")
        if result.code == 0 or self._step.phase in ("switching", "switched"):
            self._wait_for_writes(destination)

    def replicate(self, node: Node) -> None:
        """Whatever happens, a replica remains, and is as recent as its name says."""
        self._need_replica(node)
        _, destination = self._source_and_destination()
        started = ledger.now()
        result = self._disrupt(node, "volumes", "replicate", CLAIM)
        self._wait("the replication to end", self._unfinished)
        for name, volume in self._volumes().items():
            directory = _volumes_of(destination) / ".skiff-copies" / volume.name
            replicas = Copy.parse_all(path.name for path in directory.glob("replica.*"))
            if not replicas or (result.code == 0 and ledger.from_epoch(replicas[-1].time) < started):
                raise ViolationError(f"{destination.host.name} lacks the replica of volume {name}")
            for copy in replicas:
                self._ledger.check_copy("there is a replica", directory / str(copy), name, ledger.from_epoch(copy.time))

    def failover(self, node: Node) -> None:
        """The application's host loses power, and returns after the failover."""
        self._need_replica(node)
        source, _ = self._source_and_destination()
        self._power_cycle(source)
        with self._keeping_diverged_copy(source):
            self._fail_over(node)
            self._up(source)

    def failover_cut_off(self, node: Node) -> None:
        """The owner errs: the host is only cut off, and its pod keeps writing."""
        self._need_replica(node)
        source, _ = self._source_and_destination()
        with self._keeping_diverged_copy(source), source.host.cut_off():
            self._fail_over(node)

    def restore_before_migration(self, node: Node) -> None:
        self._back_up(node, FILE, self._succeed)
        self.migrate(node)
        self.restore(node)

    def restore_before_failover(self, node: Node) -> None:
        """The old host returns first. Neither it nor the restored datastore knows that its copy is superseded."""
        self._need_replica(node)
        self._back_up(node, FILE, self._succeed)
        source, destination = self._source_and_destination()
        self._power_cycle(source)
        self._fail_over(node)
        self._stop(destination)
        self._restore_control_plane(node, FILE)
        self._up(source)
        time.sleep(FOLLOW_SECONDS / 2)
        self._ledger.check()
        self._up(destination)

    def cluster_backup(self, node: Node) -> None:
        """After an interrupted backup, the newest one must restore, and be no older than the last that succeeded."""
        since = self._back_up_cluster(node)
        if self._step.phase:
            self._disrupt(node, "backup", "schedule", "run")
            self._verify()
            self._restore_claim(node, since)

    def restore_pvc(self, node: Node) -> None:
        self._restore_claim(node, self._back_up_cluster(node))

    def restore_namespace(self, node: Node) -> None:
        since = self._back_up_cluster(node)
        with self._rolling_back(since, VOLUMES):
            self._delete_namespace()
            self._succeed(node, "restore", "namespace", NAMESPACE, "--overwrite-volumes")

    def undelete_namespace(self, node: Node) -> None:
        """The volumes are retained or still in the trash, so the restore may lose nothing."""
        self._back_up_cluster(node)
        self._delete_namespace()
        retained = ["--keep-volumes"] if self._volumes() else []  # see `_undeleted`
        self._succeed(node, "restore", "namespace", NAMESPACE, *retained)

    def damage_repository(self, node: Node) -> None:
        """A bit flips in each pack of file data. The next backup must say so, and must itself be restorable."""
        self._back_up_cluster(node)
        source, _ = self._source_and_destination()
        for pack in self._repository.glob(f"worker-{source.host.name}/data/*/*"):
            if len(content := bytearray(pack.read_bytes())) > MIN_DATA_PACK_BYTES:
                content[len(content) // 2] ^= 1
                pack.write_bytes(content)
        since = ledger.now()
        self._expect_failure(node, ("backup", "create"), f"{source.host.name}.*damaged")
        self._restore_claim(node, since)

    def lose_nas(self, node: Node) -> None:
        """The repository's mount vanishes from the application's host, which needs none, and from the coordinator."""
        for host in (self._source_and_destination()[0].host, node.host):
            host.run("umount", NAS)
            if host is node.host:
                self._expect_failure(node, ("backup", "create"), NAS)
                self._expect_failure(node, ("status", "--timeout=120s"), rf"last attempt.*(\n +- .*)+{NAS}")
            else:
                self._back_up_cluster(node)
            if any(host.path(NAS).iterdir()):
                raise ViolationError(f"a backup has written below the missing mount of {host.name}")
            host.mount_nas()
        self._back_up_cluster(node)

    def rehearse(self, node: Node) -> None:
        """Neither a verification nor a restored copy whose backup is due may change the repository."""
        self._back_up_cluster(node)
        before = self._repository_files()
        self._succeed(node, "backup", "verify")
        with node.host.spare() as host:
            (host.system.logs / "password").write_text(PASSWORD)
            copy = RestoredCopy(host, node.skiff, self._api)
            copy.restore(*SHARED_REPOSITORY, f"--node={node.host.name}")
            copy.start()
            self._api.request(host, BACKUPS, method="DELETE")
            host.run_killable(node.skiff, "backup", "create")
            copy.check_stays_alone([worker.host for worker in self._workers])
        if changed := before ^ self._repository_files():
            raise ViolationError(f"a rehearsal has changed {min(changed)[0]}")

    # -- Procedures

    def _source_and_destination(self) -> list[Node]:
        current = self._ledger.containers()[-1].host
        return sorted(self._workers, key=lambda worker: worker.host.name != current)

    def _volumes(self) -> dict[str, Volume]:
        listed = after_recovery("a list", lambda: self._api.request(self._server.host, "/api/v1/persistentvolumes"))
        volumes = map(Volume, listed["items"])
        return {volume.claim.name[0]: volume for volume in volumes if volume.claim.namespace == NAMESPACE}

    def _need_replica(self, node: Node) -> None:
        if all(volume.record.replica for volume in self._volumes().values()):
            return
        patch = {"metadata": {"annotations": {REPLICATE: "true", REPLICATION_INTERVAL: "24h"}}}
        path = f"/api/v1/namespaces/{NAMESPACE}/persistentvolumeclaims/{CLAIMS['a']}"
        self._api.request(node.host, path, patch, "PATCH")
        self._wait("replication", lambda: "" if self._volumes()["a"].record.replicationSeconds else "it is off")
        self._wait("the first replication", self._unfinished)
        if not all(volume.record.replica for volume in self._volumes().values()):
            self._succeed(node, "volumes", "replicate", CLAIM)

    def _fail_over(self, node: Node) -> None:
        """Accepts the loss that the command reports. It exits with 3, since the host's own writer cannot move."""
        source, destination = self._source_and_destination()
        command = "volumes", "failover", source.host.name, "--yes", "--wait=0"
        chosen = ledger.now()

        def accept_loss(result: Result) -> None:
            if not (
                reported := re.search(rf"{CLAIM}.* from (?:the replica on node|backup) \S+ of (\S+Z)", result.stdout)
            ):
                raise ViolationError(f"the failover offers no copy: {result.stdout}{result.stderr}")
            self._ledger.losses.append(AcceptedLoss(ledger.from_epoch(timestamps.parse(reported[1])), chosen))

        accept_loss(self._disrupt(node, *command, expected=3))
        self._wait("the failover to end", self._unfinished)
        if self._step.phase == "prepared" and self._volumes()["a"].node == source.host.name:
            self._wait("the destination", lambda: self._unavailable([destination]))
            accept_loss(self._run(node, command))
        self._wait_for_writes(destination)

    @contextlib.contextmanager
    def _keeping_diverged_copy(self, source: Node) -> Iterator[None]:
        """Checks that what a failover has lost is in the trash of the host that has returned."""
        lost = ledger.now()
        yield
        self._wait("the old copy to be retired", self._unsettled)
        for name, volume in self._volumes().items():
            if not (kept := sorted(_volumes_of(source).glob(f".trash/*.diverged.{volume.name}"))):
                raise ViolationError(f"{source.host.name} has not kept its diverged copy of volume {name}")
            with self._files_of(source, kept[-1]) as files:
                self._ledger.check_copy(f"{source.host.name} has kept a diverged copy", files, name, lost)

    @contextlib.contextmanager
    def _files_of(self, node: Node, entry: Path) -> Iterator[Path]:
        """Yields the directory with the files of an entry of the trash."""
        yield entry

    def _back_up_cluster(self, node: Node) -> float:
        """Returns a time before which the backup has all writes."""
        started = ledger.now()
        if not self._is_scheduled:  # this makes no backup if the repository has one
            self._succeed(node, "backup", "schedule", "set", *SHARED_REPOSITORY, "--keep=2", "--yes")
            self._is_scheduled = True
        self._succeed(node, "backup", "schedule", "run")
        self._wait("the backup to end", self._unfinished)
        return started

    def _restore_claim(self, node: Node, since: float) -> None:
        with self._rolling_back(since, ["a"]):
            self._succeed(node, "restore", "pvc", CLAIM, "--overwrite-volumes")

    @contextlib.contextmanager
    def _rolling_back(self, since: float, volumes: Sequence[str]) -> Iterator[None]:
        """Accepts the loss of the writes after `since`, and checks that the newest of them is really gone."""
        self._wait_for_writes()
        old = self._ledger.containers()[-1]
        self._ledger.losses.append(AcceptedLoss(since, ledger.now(), volumes))
        yield
        self._wait_for_writes()
        new, newest = self._ledger.containers()[-1], list(old.synced)[-1]
        if new.started == old.started or any(newest in ledger.read_records(new.directory / name) for name in volumes):
            raise ViolationError("the restore has not brought back the backup's data")

    def _delete_namespace(self) -> None:
        server = self._server.host
        self._api.request(server, f"/api/v1/namespaces/{NAMESPACE}", method="DELETE")
        path = f"/api/v1/namespaces?fieldSelector=metadata.name%3D{NAMESPACE}"
        self._wait("the deletion", lambda: "it exists" if self._api.request(server, path)["items"] else "")
        self._wait("the deletion of the volumes", self._undeleted)

    def _undeleted(self) -> str:
        """After a restore on a new host, the workers' volumes have the policy Retain, and are only released."""
        return ", ".join(
            name
            for name, volume in self._volumes().items()
            if volume.is_bound or RETAINED_LABEL not in volume.body["metadata"].get("labels", {})
        )

    def _repository_files(self) -> set[tuple[Path, bytes]]:
        files = (path for path in self._repository.rglob("*") if path.is_file() and path.parent.name != "locks")
        return {(path, hashlib.sha256(path.read_bytes()).digest()) for path in files}

    def _expect_failure(self, node: Node, command: Sequence[str], pattern: str) -> None:
        result = self._run(node, command)
        if result.code == 0 or not re.search(pattern, result.stdout + result.stderr):
            raise ViolationError(f"`skiff {command[0]}` does not fail with {pattern!r}: {result.stdout}{result.stderr}")

    # -- Faults

    def _disrupt(self, node: Node, *command: str, expected: int = 0) -> Result:
        """Runs a command with the step's fault in the step's phase, and then ends the fault."""
        step = self._step
        if not step.phase:
            if (result := self._run(node, command)).code != expected:
                raise ViolationError(f"{step} has failed without a fault: {result.stdout}{result.stderr}")
            return result
        source, destination = self._source_and_destination()
        fault, _, role = step.disruption.rpartition("-")
        target = {"source": source, "destination": destination}.get(role, node)
        marker = node.host.system.logs / breakpoints.MARKER.name
        launcher = str(Path(node.skiff).with_name("python")), "-P", breakpoints.__file__, step.phase
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(self._run, node, command, launcher=launcher)
            while not (source.host.find_processes(r"restic .*backup ") if step.phase == "upload" else marker.exists()):
                if wait([running], 0.05).done:
                    raise ViolationError(f"{step} has not reached its phase: {running.result()}")
            self._say(f"    in the phase {step.phase}: {step.disruption} ({target.host.name})")
            with contextlib.ExitStack() as lasting:
                try:
                    self._inject(fault, target, lasting)
                finally:
                    marker.unlink(missing_ok=True)
                self._hits[f"{step.kind}/{step.phase}={step.disruption}"] += 1
                if not target.running:
                    self._up(target)
                wait([running], FAULT_SECONDS)
            result = running.result()
        if result.code:
            self._say(f"      {result.stderr.strip()}")
        return result

    def _inject(self, fault: str, target: Node, lasting: contextlib.ExitStack) -> None:
        if fault == "power":
            self._power_cycle(target)
        elif fault == "partition":
            lasting.enter_context(target.host.cut_off())
        elif fault == "full":
            lasting.enter_context(target.host.full_disk("volumes"))
        elif pids := target.host.find_processes(PROCESSES[fault.partition("-")[2] or "command"]):
            target.host.sh(f"kill -9 {' '.join(pids)}", check=False)
        else:
            raise ViolationError(f"{self._step} has found no process to kill")

    # -- Waiting. A probe returns what is not yet as it should be, or "".

    def _wait(self, what: str, probe: Callable[[], str]) -> None:
        def attempt() -> None:
            if problem := probe():
                time.sleep(0.5)
                raise ConnectionError(problem)

        try:
            after_recovery(what, attempt)
        finally:
            self._ledger.check()

    def _wait_for_writes(self, node: Node | None = None) -> None:
        since, hosts = ledger.now(), [worker.host.name for worker in ([node] if node else self._workers)]
        what = f"the moving pod on {' or '.join(hosts)}"
        self._wait(what, lambda: "" if self._ledger.writing_host(since) in hosts else "it does not write")

    def _unfinished(self) -> str:
        for collection in (TRANSFERS, BACKUPS):
            for body in self._api.request(self._server.host, collection)["items"]:
                if not Phase(body.get("status", {}).get("phase", Phase.PENDING)).is_final:
                    return f"{body['metadata']['name']} has {body.get('status')}"
        return ""

    def _unavailable(self, nodes: Sequence[Node]) -> str:
        for node in nodes:
            body = self._api.request(self._server.host, f"/api/v1/nodes/{node.host.name}")
            if not is_ready(body) or body["spec"].get("taints"):
                return f"{node.host.name} is not Ready, or has the taints {body['spec'].get('taints')}"
            socket.create_connection((node.host.address, KUBELET_PORT), 3).close()
        return ""

    def _unsettled(self) -> str:
        if problem := self._unfinished() or self._unavailable(self._workers):
            return problem
        volumes = self._volumes().values()
        for volume in volumes:
            if volume.record.hold == Hold.CONFLICT and self._may_conflict:  # the owner knows where the pod ran last
                last = self._ledger.containers()[-1].host
                self._run(self._server, ("volumes", "use", str(volume.claim), f"--node={last}", "--yes"))
        for volume in volumes:
            if volume.record.hold or volume.record.transfer or volume.record.stopped:
                return f"PVC {volume.claim} has {volume.record}"
            holders = [node.host.name for node in self._nodes if (_volumes_of(node) / volume.name).exists()]
            if holders != [volume.node]:
                return f"PVC {volume.claim} of {volume.node} has live copies on {holders}"
        return ""


class SizedScenario(StorageScenario):
    """The same with `sized` volumes. Faults that kill the kubelet hit the CSI driver, too."""

    storage_class = "sized"

    def _flags(self, node: Node) -> tuple[str, ...]:
        return *super()._flags(node), *(["--pool-size=3Gi"] if node.is_worker else [])

    def _verify(self) -> None:
        super()._verify()
        if all(node.running for node in self._nodes):  # these copies do not give way, and would fill the pools
            for worker in self._workers:
                reasons = {entry.name.split(".")[1] for entry in _volumes_of(worker).glob(".trash/*")}
                if reasons & {"diverged", "replaced", "deleted"}:
                    self._succeed(worker, "volumes", "purge", "--yes")
            self._wait("the pools", self._lacking_pool)

    def _lacking_pool(self) -> str:
        for worker in self._workers:
            node = self._api.request(self._server.host, f"/api/v1/nodes/{worker.host.name}")
            if (pool := PoolReport.parse(node["metadata"]["annotations"])) is None or pool.available < 1 << 30:
                return f"{worker.host.name} reports {pool}"
        return ""

    @contextlib.contextmanager
    def _files_of(self, node: Node, entry: Path) -> Iterator[Path]:
        if not entry.is_symlink():  # it was never imported
            yield entry
            return
        image = f"{DIRECTORIES['volumes']}/{entry.readlink()}"
        # A clone, since the pod's mount may not be quite gone.
        node.host.sh(f"cp --reflink {image} {image}.copy; mount -o loop,nouuid,X-mount.mkdir {image}.copy /run/entry")
        yield node.host.path("/run/entry")
        node.host.sh(f"umount /run/entry; rm {image}.copy")


def _volumes_of(node: Node) -> Path:
    return node.host.path(DIRECTORIES["volumes"])
