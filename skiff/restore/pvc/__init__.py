"""Restores PVCs on any node: for a command (`claim_restore.py`), or a VolumeRestore (`volume_restore.py`)."""
