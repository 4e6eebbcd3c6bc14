"""What backups, transfers, restores and reboots share: how an operation is claimed, reaches nodes and survives a crash.

The controller manager or a command creates an object, such as a ClusterBackup. One process on a control-plane node
claims it (`claimed_operation.py`) and coordinates it, through a `Cluster` (`cluster.py`). For each node's part, it
starts that node's agent through the kubelet (`agent_client.py`), and calls it (`protocol.py`). Nodes never connect to
each other. `file_move_journal.py` replaces a node's files without the API.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
