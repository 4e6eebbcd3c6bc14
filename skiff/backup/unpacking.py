"""Extracts and verifies a backup file, for a restore or a rehearsal."""

from dataclasses import dataclass
from pathlib import Path

from skiff.errors import CommandError
from skiff.node.config import settings
from skiff.node.config.settings import ENCRYPTION, ClusterSettings
from skiff.operations.backup_summary import BackupSummary
from skiff.pki import encryption
from skiff.repository import archive
from skiff.repository.archive import CUSTOM_ENCRYPTION_CONFIG, KEYS, SETTINGS, BackupArchiveError


@dataclass(frozen=True, slots=True)
class UnpackedBackup:
    """A verified backup file."""

    directory: Path
    config: ClusterSettings
    summary: BackupSummary

    @property
    def encryption_config(self) -> Path:
        """The EncryptionConfiguration with which the snapshot can be read."""
        custom_path = self.config.extra_config.get(encryption.FLAG)
        saved = self.directory / KEYS / (CUSTOM_ENCRYPTION_CONFIG if custom_path else ENCRYPTION)
        return Path(custom_path) if custom_path and not saved.exists() else saved


def unpack(file: Path, directory: Path) -> UnpackedBackup:
    """Extracts and verifies a backup file. Raises CommandError, OSError."""
    try:
        contents = archive.unpack(file, directory)
        config = settings.load(directory / SETTINGS)
    except (BackupArchiveError, CommandError) as error:
        raise CommandError(f"{file} cannot be restored: {error}") from error
    if config is None or config.role != "control-plane":
        raise CommandError(f"{file} cannot be restored: it has no control-plane settings")
    return UnpackedBackup(directory, config, contents.summary)
