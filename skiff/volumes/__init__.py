"""Migrates, replicates and fails over volumes between nodes; see docs/decisions/0057-volume-records.md.

`transfer.py` coordinates a VolumeTransfer, whose first half is `preparation.py`. `placement.py` chooses the node, and
`node_loss.py` checks a failover. `agent/` has each node's part.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
