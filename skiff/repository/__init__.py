"""Where backups are stored, and which ones exist, expire or are chosen; see docs/decisions/0061-backup-manifests.md.

A backup file (`archive.py`) holds the datastore, keys and settings. A restic repository (`restic.py`, `repository.py`)
holds such files, volumes and images, as each node's part (`catalog.py`). Workers upload theirs through `relay/`.
The holder of the Lease (`repository_lease.py`) checks the repository (`repository_check.py`), writes the manifest
(`repository_writer.py`, `records.py`), and removes what has expired (`retention.py`) and is unused (`readers.py`).
`recovery_choice.py` chooses among a PVC's backups, replicas and trash entries, for restores and failovers.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
