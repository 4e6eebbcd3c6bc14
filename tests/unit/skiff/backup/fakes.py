"""A node with real volume directories, whose repository and API are in memory."""

import asyncio
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from apimachinery import Obj
from contracts.local_path_volumes import PROVISIONER, node_affinity_for
from contracts.volumes import PROVISIONED_BY
from kubelet.volumes.local_path_store import ClaimRecord, LocalPathVolumeStore
from skiff.backup import archive, catalog, datastore, file_move_journal, inventory, node_backup, restore_phases
from skiff.backup.capture import pause, scan
from skiff.backup.restic import RepositoryAccess, Restic, ResticError
from skiff.backup.restic_output import Damage
from skiff.node.config import node_state, settings
from skiff.node.config.settings import ClusterSettings, Layout


class FakeRestic:
    """Stores files and directories by their path in the snapshot, such as "/pvc-1/file"."""

    access = RepositoryAccess("rest:repository", "password")
    restores_holes = True
    restore: Any = Restic.restore

    def __init__(self) -> None:
        self.listing: list[Obj] = []
        self.unreadable_snapshots: list[str] = []
        #: By snapshot and path; None for a directory.
        self.files: dict[str, dict[str, bytes | None]] = {}
        #: By path: the error with which it can be neither stored nor restored.
        self.errors: dict[str, str] = {}
        self.after_upload: Callable[[str], object] = lambda name: None
        self.check = Mock(return_value=Damage())
        self.repair = Mock()

    def snapshots(self, create: bool = False) -> list[Obj]:
        return list(self.listing)

    def backup(
        self, directory: Path, names: Sequence[str], host: str, tags: Sequence[str], parent: str = "", *_: object
    ) -> tuple[str, str]:
        found = [path for name in names for path in (directory / name, *sorted((directory / name).rglob("*")))]
        files = {f"/{path.relative_to(directory)}": None if path.is_dir() else path.read_bytes() for path in found}
        self.after_upload(names[0])
        identifier = f"{len(self.files) + 1:08x}"
        self.files[identifier] = {path: data for path, data in files.items() if path not in self.errors}
        self.listing.append({"id": identifier, "hostname": host, "tags": tags, "parent": parent})
        return identifier, "".join(self.errors.get(path, "") for path in files)

    def ctimes(self, snapshot: str) -> dict[str, int]:
        return dict.fromkeys(self.files[snapshot], 0)

    def restore_readable(self, snapshot: str, names: Sequence[str], target: Path) -> dict[str, str]:
        files = {path: data for path, data in self.files[snapshot].items() if path.split("/")[1] in names}
        for path, data in files.items():
            if data is None:
                (target / path[1:]).mkdir(parents=True, exist_ok=True)
            elif path not in self.errors:
                (target / path[1:]).write_bytes(data)
        return {path: self.errors[path] for path in files if path in self.errors}

    def forget(self, snapshots: Sequence[str], prune: bool = True) -> None:
        self.listing = [snapshot for snapshot in self.listing if snapshot["id"] not in snapshots]

    def is_complete(self, snapshots: Sequence[str]) -> bool:
        return {snapshot["id"] for snapshot in self.listing}.issuperset(snapshots)

    def has_quarantined_snapshots(self) -> bool:
        return False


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


class FakeNode:
    """The control-plane node "a". Each of its volumes has a `file` that says "saved"."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.layout = Layout.of(directory)
        self.config = ClusterSettings(node_name="a", node_ip="127.0.0.1", pods=False)
        self.store = LocalPathVolumeStore(self.layout.default_volumes)
        self.restic: Any = FakeRestic()
        self.claims = {"pvc-1": "shop/data", "pvc-2": "shop/log", "pvc-3": "wiki/pages"}
        self.volumes = [persistent_volume(name, claim, "a") for name, claim in self.claims.items()]
        self.pods: list[Obj] = []
        self.nodes: list[Obj] = [{"metadata": {"name": name}} for name in "ab"]
        writers = pause.Writers
        monkeypatch.setattr(pause, "Writers", lambda socket, _: writers(socket, []))
        monkeypatch.setattr(scan.RacyWindow, "covers", lambda *_: False)  # as if all files were old
        monkeypatch.setattr("os.fsync", lambda _: None)
        monkeypatch.setattr(file_move_journal, "sync_filesystem", lambda _: None)
        monkeypatch.setattr(inventory, "call_api", lambda _config, _layout, request: asyncio.run(request(self)))
        monkeypatch.setattr(datastore, "save", self._save_datastore)
        monkeypatch.setattr(restore_phases, "Restic", lambda *_, **__: self.restic)
        monkeypatch.setattr(RepositoryAccess, "for_worker", Mock(side_effect=ResticError("it has no repository")))
        settings.save(self.layout.settings, self.config)
        node_state.update(self.layout, cluster_id="ours")
        for name, claim in self.claims.items():
            (self.store.directory / name).mkdir(parents=True)
            namespace, _, claim_name = claim.partition("/")
            self.store.record_claim(name, ClaimRecord(namespace, claim_name))
        self.write("saved")

    def _save_datastore(self, _config: object, _layout: object, file: Path, _report: object) -> archive.BackupSummary:
        file.write_text("datastore")
        return archive.BackupSummary(cluster_id="ours")

    async def get(self, path: str, query: object = None) -> Obj:
        return {"items": {"pods": self.pods, "nodes": self.nodes, "persistentvolumes": self.volumes}[Path(path).name]}

    async def find(self, path: str) -> Obj | None:
        return next((volume for volume in self.volumes if volume["metadata"]["name"] == Path(path).name), None)

    def file(self, volume: str) -> Path:
        return self.store.directory / volume / "file"

    def write(self, text: str) -> None:
        for name in self.claims:
            self.file(name).write_text(text)

    def read(self) -> list[str | None]:
        return [file.read_text() if file.exists() else None for file in map(self.file, self.claims)]

    def back_up(self) -> node_backup.BackupRun:
        run = node_backup.BackupRun(self.config, self.layout, self.restic, print)
        run.run(interval=3600)
        return run

    @property
    def backups(self) -> list[catalog.NodeBackup]:
        return catalog.parse(self.restic.listing)

    def flaws(self) -> list[str]:
        """Returns the flaw of each volume in the last backup."""
        return [self.backups[-1].volume(name).flaw for name in self.claims]
