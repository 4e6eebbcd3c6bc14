"""etcd authentication: the replicated users, roles and permissions, password hashes, and tokens."""
