"""Lets a node append to a restic repository without access to its storage; see docs/decisions/0061-backup-manifests.md.

The node's restic talks to a REST server in its agent (`skiff.repository.relay.relay_server`), which passes each request
to the coordinator. There, `gateway.py` decides it, with `restic_format.py`, and `backends.py` reaches the storage.
"""
