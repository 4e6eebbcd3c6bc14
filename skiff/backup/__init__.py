"""Makes backups. `skiff.repository` stores them, and `skiff.restore` brings them back.

`cluster_backup.py` coordinates a backup of a schedule (`schedule.py`). On each node, `agent_service.py` has
`node_backup.py` upload that node's part: the datastore (`datastore.py`), images, and each volume (`volume_backup.py`,
`capture/`). `rehearsal.py` is the workflow of `skiff backup verify`.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
