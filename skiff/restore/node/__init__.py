"""Restores a control-plane node's datastore, keys and settings, without the API. Start with `node_restore.py`."""
