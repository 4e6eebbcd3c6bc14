"""A single-process control plane, without root or containers, for `skiff.testing`, `skiff envtest` and `skiff dev`.

The components are those of a real cluster and speak HTTP and gRPC, but over in-memory connections
(`memory_transport.py`). A running cluster is therefore only process memory, and a fork is a second cluster:
`__main__.py` starts a cluster, waits until it is idle, and forks it for each test.

Begin with `control_plane.py`, which starts the components, then `fork_server.py`, which makes the copies.
"""
