"""Backs up and restores a cluster.

A backup file (`archive.py`) holds the datastore, keys and settings. `datastore.py` writes one, `restore.py` restores
it in place, and `retention.py` decides which scheduled backups expire.

A restic repository (`catalog.py`) holds such files, volumes and images; `node_backup.py` writes to it.
`namespace_restore.py` restores one namespace from either source.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
