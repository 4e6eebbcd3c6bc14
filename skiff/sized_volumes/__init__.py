"""The CSI driver of the StorageClass `sized`; see docs/decisions/0060-sized-volumes.md.

A volume is an XFS image in the node's pool, which is a preallocated XFS image itself (`pool_file.py`). `pool.py` has
the operations on volumes and snapshots, and `services.py` serves them over gRPC. Backups and transfers use `pool.py`
in their own processes, so all state is on disk and all locks are file locks.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
