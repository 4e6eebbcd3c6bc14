"""Backs up, replicates, migrates and restores volumes across the cluster; see docs/decisions/0057-volume-records.md.

The controller manager or a command creates a ClusterBackup or a VolumeTransfer. One process on a control-plane node
claims it (`operation.py`) and coordinates it (`cluster_backup.py`, `transfer.py`). For each node's part, it starts that
node's agent (`agent/`) through the kubelet (`agent_client.py`). Nodes never connect to each other.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
