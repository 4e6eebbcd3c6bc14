"""How nodes join and leave a cluster: discovery, etcd membership, quorum and version skew."""
