"""Backs up and restores a cluster.

A backup file (`archive.py`) holds the datastore, keys and settings. `datastore.py` writes one, `restore.py` restores
it in place, and `retention.py` decides which scheduled backups expire.

A restic repository holds such files, volumes and images. `node_backup.py` uploads one node's part (`catalog.py`), with
each volume (`volume_backup.py`, `capture/`). On the control plane, `repository_writer.py` checks the repository first
(`repository_check.py`), and writes the manifest last (`records.py`).
`restore_phases.py` is the workflow of `skiff restore`, and `rehearsal.py` that of `skiff backup verify`.
`namespace_restore.py` restores one namespace from either source, and `namespace_copy.py` plans a copy of one.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
