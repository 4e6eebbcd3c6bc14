"""What a restore is asked to do, and where it finds its backups."""

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field
from pathlib import Path

from kubelet.volumes.local_path_store import ClaimRecord
from skiff.errors import CommandError
from skiff.node.config.settings import Layout
from skiff.node.workflow import Reporter
from skiff.repository.repository import Backups
from skiff.repository.restic import RepositoryAccess
from skiff.repository.saved_objects import SavedObject


@dataclass(frozen=True, kw_only=True)
class RestoreOptions:
    """The flags of `skiff restore`. The backup is in either `file` or `repository`."""

    file: Path | None = None
    repository: RepositoryAccess | None = None
    #: From --backup; by default, the newest one is taken.
    backup_id: str = ""
    #: By NAMESPACE/PVC, the copy that the owner has chosen for it.
    copies: Mapping[str, str] = field(default_factory=dict)
    #: The node whose part of the backup is restored; by default this one.
    node: str = ""
    namespace: str = ""
    #: The one PVC of the namespace to restore.
    claim: str = ""
    #: NAMESPACE, or with `claim` NAMESPACE/PVC.
    new_name: str = ""
    #: RESOURCE or RESOURCE/NAME of what the restore of a namespace would leave out.
    include: Sequence[str] = field(default=(), repr=False)
    #: The node for the volumes.
    destination: str = ""
    volumes_only: bool = False
    #: NAMESPACE/PVC.
    skip_volumes: Sequence[str] = ()
    #: None without --overwrite-volumes or --keep-volumes.
    overwrite: bool | None = field(default=None, repr=False)
    node_ip: str = ""
    volumes_dir: Path | None = None
    restore_keys: bool = False
    #: The nodes that are gone for good, and whether all are.
    lost_nodes: Sequence[str] = ()
    all_nodes_lost: bool = False
    accept_other_disk: bool = False
    #: From --use-older-backups.
    accept_older: bool = field(default=False, repr=False)
    dry_run: bool = field(default=False, repr=False)
    accept_namespace_labels: bool = False
    #: How long to wait for what ran at the time of the backup, in seconds. With 0, that is not checked.
    timeout: float = field(default=0.0, repr=False)

    def requested_copy(self, claim: str) -> str:
        return self.copies.get(claim, self.backup_id)


def check_chosen_copies(options: RestoreOptions, claims: Set[str]) -> None:
    """Raises CommandError if --use names anything but these PVCs, since it would have no effect."""
    if unknown := options.copies.keys() - claims:
        hint = "pass NAMESPACE/NAME of one that it restores"
        if ":" in min(unknown):
            hint = "for a host directory, run `skiff restore directory` with --backup"
        raise CommandError(f"--use: this restore has no PVC {min(unknown)}; {hint}")


@dataclass(frozen=True)
class SavedVolume:
    """A PersistentVolume of the backup, and the one that gets its data."""

    source: SavedObject
    target: SavedObject

    @property
    def claims(self) -> set[str]:
        """Its NAMESPACE/PVC in the backup and in the cluster, which differ with --as."""
        return {str(ClaimRecord.from_pv(volume.body)) for volume in (self.source, self.target)}


@dataclass(frozen=True)
class RestoreRequest:
    """The flags of a restore on one node, and the repositories that they name."""

    layout: Layout
    options: RestoreOptions
    backups: Backups
    report: Reporter
