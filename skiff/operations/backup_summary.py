"""What a backup file, and the journal of its restore, say about the cluster in it. This is a stored format."""

import msgspec


class BackupSummary(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the cluster in a backup. Files of earlier versions have the defaults."""

    #: The UID of namespace kube-system.
    cluster_id: str = ""
    #: Seconds since the epoch.
    time: float = 0.0
    #: See `retention.Backup`.
    defects: frozenset[str] = frozenset()
    #: The names of its PersistentVolumes.
    volumes: tuple[str, ...] = ()
