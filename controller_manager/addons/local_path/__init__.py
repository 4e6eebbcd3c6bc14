"""The cluster's side of the StorageClass `standard`. Each node's side is in `kubelet/volumes`."""
