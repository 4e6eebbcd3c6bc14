"""Plans backups, replication, and the transfers after a drain or a node's loss. `skiff.storage` carries them out."""
