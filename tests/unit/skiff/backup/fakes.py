"""A node with real volume directories, whose repository and API are in memory."""

import asyncio
import dataclasses
import io
import itertools
import tarfile
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from apimachinery import Obj
from contracts.backup_manifests import Manifest, ManifestNode, ManifestVolume
from contracts.local_path_volumes import PROVISIONER, node_affinity_for
from contracts.volumes import PROVISIONED_BY, VOLUMES
from kubelet.volumes.local_path_store import ClaimRecord, LocalPathVolumeStore
from skiff.backup import node_backup, node_parts, rehearsal, schedule_update
from skiff.backup.agent_service import NodeBackups
from skiff.backup.capture import pause, scan
from skiff.operations.backup_summary import BackupSummary
from skiff.repository import catalog, repository, worker_passwords
from skiff.repository.relay import backends
from skiff.repository.restic import RepositoryAccess, Restic, ResticError
from skiff.repository.restic_output import Damage
from skiff.restore import namespace_phases, node_phases, node_survey, saved_namespace
from skiff.restore.node import node_restore
from skiff.restore.request import RestoreOptions, RestoreRequest
from skiff.volumes.agent import receiver
from tests.unit.skiff.backup.local_cluster import LocalCluster


class FakeRestic:
    """Stores files and directories by their path in the snapshot, such as "/pvc-1/file"."""

    access = RepositoryAccess("rest:repository", "password")
    restores_holes = True
    cache = None
    _numbers = itertools.count(1)
    restore: Any = Restic.restore

    def __init__(self) -> None:
        self.listing: list[Obj] = []
        self.unreadable_snapshots: list[str] = []
        #: By snapshot and path; None for a directory.
        self.files: dict[str, dict[str, bytes | None]] = {}
        self._ctimes: dict[str, dict[str, int]] = {}
        #: By path: the error with which it can be neither stored nor restored.
        self.errors: dict[str, str] = {}
        self.after_upload: Callable[[str], object] = lambda name: None
        self.check = Mock(return_value=Damage())
        self.repair = Mock()

    def snapshots(self) -> list[Obj]:
        return list(self.listing)

    def check_writable(self) -> None:
        pass

    def key(self) -> bytes:
        return b"{}"

    def backup(
        self,
        directory: Path,
        names: Sequence[str],
        host: str,
        tags: Sequence[str],
        parent: str = "",
        *_: object,
        **__: object,
    ) -> tuple[str, str]:
        found = [path for name in names for path in (directory / name, *sorted((directory / name).rglob("*")))]
        found = [path for path in found if path.exists()]  # links lead nowhere in a host directory's mount
        files = {f"/{path.relative_to(directory)}": None if path.is_dir() else path.read_bytes() for path in found}
        ctimes = {f"/{path.relative_to(directory)}": path.lstat().st_ctime_ns // 1000 for path in found}
        self.after_upload(names[0])
        identifier = f"{next(self._numbers):08x}"
        self._ctimes[identifier] = ctimes
        self.files[identifier] = {path: data for path, data in files.items() if path not in self.errors}
        self.listing.append({"id": identifier, "hostname": host, "tags": tags, "parent": parent})
        return identifier, "".join(self.errors.get(path, "") for path in files)

    def ctimes(self, snapshot: str) -> dict[str, int]:
        return {path: self._ctimes[snapshot][path] for path in self.files[snapshot]}

    def restore_readable(self, snapshot: str, names: Sequence[str], target: Path) -> dict[str, str]:
        files = {path: data for path, data in self.files[snapshot].items() if path.split("/")[1] in names}
        for path, data in files.items():
            if data is None:
                (target / path[1:]).mkdir(parents=True, exist_ok=True)
            elif path not in self.errors:
                (target / path[1:]).write_bytes(data)
        return {path: self.errors[path] for path in files if path in self.errors}

    def write_output(self, arguments: Sequence[str], descriptor: int) -> None:
        """Lists a directory recursively, or dumps it."""
        command, *_, snapshot, root = arguments
        files = {path: data for path, data in self.files[snapshot].items() if f"{path}/".startswith(f"{root}/")}
        with open(descriptor, "wb", closefd=False) as output:
            if command == "ls":
                entries = [{"path": path, "type": "dir" if data is None else "file"} for path, data in files.items()]
                output.write(msgspec.json.Encoder().encode_lines([{"id": snapshot}, *entries]))
                return
            with tarfile.open(fileobj=output, mode="w|") as archive:
                for path, data in files.items():
                    if path in self.errors:
                        raise ResticError(self.errors[path])
                    member = tarfile.TarInfo(path)
                    member.type, member.size = (tarfile.DIRTYPE, 0) if data is None else (tarfile.REGTYPE, len(data))
                    archive.addfile(member, io.BytesIO(data or b""))

    def forget(self, snapshots: Sequence[str], prune: bool = True, max_repack_bytes: float = 0) -> None:
        self.listing = [snapshot for snapshot in self.listing if snapshot["id"] not in snapshots]

    def is_complete(self, snapshots: Sequence[str]) -> bool:
        return {snapshot["id"] for snapshot in self.listing}.issuperset(snapshots)

    def has_quarantined_snapshots(self) -> bool:
        return False


def skip_datastore(monkeypatch: pytest.MonkeyPatch, node: LocalCluster, **fields: Any) -> None:
    """Lets `skiff restore cluster` restore only the volumes. `fields` are those of its `DatastorePlan`."""
    backup = Mock(summary=BackupSummary(cluster_id="ours"))
    plan = dataclasses.replace(node_restore.DatastorePlan(backup, node.config, True, True, Path()), **fields)
    monkeypatch.setattr(node_restore, "prepare", lambda *_: plan)
    monkeypatch.setattr(node_restore, "read_objects", lambda *_: {})
    monkeypatch.setattr(node_restore, "build_datastore", lambda *_: ([], []))
    monkeypatch.setattr(node_restore, "plan_file_moves", lambda *_: ([], []))


def persistent_volume(name: str, claim: str, node: str) -> Obj:
    namespace, _, claim_name = claim.partition("/")
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name, "annotations": {PROVISIONED_BY: PROVISIONER}},
        "spec": {
            "local": {"path": f"/{node}/{name}"},
            "capacity": {"storage": "1Gi"},
            "claimRef": {"namespace": namespace, "name": claim_name},
            "nodeAffinity": node_affinity_for(node),
            "persistentVolumeReclaimPolicy": "Delete",
        },
        "status": {"phase": "Bound"},
    }


def shop_pod(*claims: str, annotations: Obj | None = None) -> Obj:
    return {
        "metadata": {"name": "app", "namespace": "shop", "uid": "+".join(claims), "annotations": annotations},
        "spec": {
            "containers": [{"volumeMounts": [{"name": claim} for claim in claims]}],
            "volumes": [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in claims],
        },
        "status": {"phase": "Running"},
    }


def manifest(sequence: int, *volumes: ManifestVolume, defects: Sequence[str] = (), **fields: Any) -> Manifest:
    """Returns a backup of the control-plane node "a", with the ID bbbbSEQUENCE."""
    nodes = (ManifestNode(name="a", snapshot="d", datastore=True, defects=tuple(defects)),)
    defaults: Obj = {"id": f"bbbb{sequence}", "time": sequence, "cycle": sequence, "clusterId": "ours", "nodes": nodes}
    return Manifest(sequence=sequence, volumes=volumes, **defaults | fields)


def saved_volume(name: str = "pvc-1", **fields: Any) -> ManifestVolume:
    defaults: Obj = {"claim": f"shop/{name}", "node": "a", "snapshot": "2", "consistency": "consistent"}
    return ManifestVolume(name=name, uid=name, claimUid=name, **defaults | fields)


class FakeNode(LocalCluster):
    """The control-plane node "a". Each of its volumes has a `file` that says "saved"."""

    def __init__(
        self, directory: Path, monkeypatch: pytest.MonkeyPatch, access: RepositoryAccess = FakeRestic.access
    ) -> None:
        monkeypatch.setattr("os.fsync", lambda _: None)
        super().__init__(directory, monkeypatch, access)
        self.store = LocalPathVolumeStore(self.layout.default_volumes)
        self.repositories: dict[str, Any] = defaultdict(FakeRestic)
        self.opened: list[RepositoryAccess] = []
        self.restic = self._open(access)
        self.claims = {"pvc-1": "shop/data", "pvc-2": "shop/log", "pvc-3": "wiki/pages"}
        self.writers = writers = pause.Writers
        monkeypatch.setattr(pause, "Writers", lambda socket, _: writers(socket, []))
        monkeypatch.setattr(scan.RacyWindow, "covers", lambda *_: False)  # as if all files were old
        monkeypatch.setattr(scan, "SETTLE_NS", -(10**9))
        for module in (
            node_survey,
            saved_namespace,
            namespace_phases,
            repository,
            rehearsal,
            schedule_update,
            node_parts,
            receiver,
        ):
            monkeypatch.setattr(module, "Restic", self._open)
        monkeypatch.setattr(node_parts, "relay", lambda *_: nullcontext())
        monkeypatch.setattr(
            NodeBackups, "open_restic", lambda _, to, is_relayed: nullcontext(self.repositories[str(to)])
        )
        monkeypatch.setattr(receiver, "sync_filesystem", lambda _: None)
        monkeypatch.setattr(backends, "lacks_rclone", lambda _: False)
        monkeypatch.setattr(backends, "list_directories", lambda _: [Path(each).name for each in self.repositories])
        monkeypatch.setattr(worker_passwords, "derive", lambda _, node: f"skiff-worker:{node}:{'0' * 64}")
        for name, claim in self.claims.items():
            self.add_volume(name, claim, "a")
        self.set_schedule(keep=9)

    def _open(self, access: RepositoryAccess, *_: object, **__: object) -> Any:
        self.opened.append(access)
        self.repositories[str(access)].access = access
        return self.repositories[str(access)]

    def restic_of(self, worker: str) -> Any:
        return self._open(self.access.for_worker(worker))

    def add_volume(self, name: str, claim: str, node: str) -> Path:
        """Returns its file."""
        store = LocalPathVolumeStore(self.layouts[node].default_volumes)
        (file := store.directory / name / "file").parent.mkdir(parents=True)
        file.write_text("saved")
        namespace, _, claim_name = claim.partition("/")
        store.record_claim(name, ClaimRecord(namespace, claim_name))
        self.api.add(VOLUMES, persistent_volume(name, claim, node))
        return file

    def file(self, volume: str) -> Path:
        return self.store.directory / volume / "file"

    def write(self, text: str) -> None:
        for name in self.claims:
            self.file(name).write_text(text)

    def read(self) -> list[str | None]:
        return [file.read_text() if file.exists() else None for file in map(self.file, self.claims)]

    def restore_node(self, prompts: Any, backups: Any = None, report: Any = print, **flags: Any) -> list[str]:
        """Runs `skiff restore cluster` or `volumes`, by default from its repository. Returns the problems."""
        options = RestoreOptions(**{"repository": self.access} | flags)
        backups = backups or repository.Backups([options.repository] if options.repository else [], report)
        return node_phases.run(RestoreRequest(self.layout, options, backups, report), prompts).problems

    def continue_restore(self) -> list[str]:
        return self.restore_node(Mock(), repository=None)

    def back_up(self) -> list[str]:
        return asyncio.run(self.coordinate())

    def write_part(self) -> node_backup.BackupRun:
        """Writes only this node's part, without a manifest."""
        run = node_backup.BackupRun(self.config, self.layout, self.restic, node_backup.PartRequest("ours"), print)
        run.run()
        return run

    @property
    def parts(self) -> list[catalog.NodeBackup]:
        return catalog.parse(self.restic.listing)

    def flaws(self) -> list[str]:
        """Returns the flaw of each volume in the last backup."""
        return [self.parts[-1].volume(name).flaw for name in self.claims]
