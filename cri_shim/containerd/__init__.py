"""The backend that uses containerd's gRPC services. `open_containerd` builds it."""
