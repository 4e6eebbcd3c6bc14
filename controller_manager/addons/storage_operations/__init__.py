"""Plans backups, replication, and the transfers after a drain or a node's loss.

`skiff.backup` and `skiff.volumes` carry them out.
"""
