"""Implements CRI v1 for a kubelet, on containerd's own gRPC services or on Docker.

All sandbox and container state is persisted immediately, so the shim can be killed and restarted while containers keep
running.

Begin with `runtime_service.py`, which has one handler per CRI call. `sandboxes/` and `containers/` implement them,
`oci/` writes the specs for runc, `images/` finds and pulls images, `stdio/` writes output to the log, `streaming/`
serves exec, attach and port-forward. `backend.py` defines the runtime interfaces, which `containerd/` and `docker/`
implement.
"""
