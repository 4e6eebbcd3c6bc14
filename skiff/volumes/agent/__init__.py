"""A node's part of backups and transfers: one process for each connection of a coordinator, which it obeys.

The public methods of `NodeBackups`, `NodeVolumes`, `NodeMaintenance`, `DeltaSender` and `DeltaReceiver` are the remote
calls. They raise CommandError, CaptureError or OSError. File lists and streams come from another node, and are hostile.
"""
