"""Replacements for the binaries that Go's envtest starts; `skiff envtest` prints their directory.

`etcd` and `kube-apiserver` (`program.py`) are stubs that wait for a control-plane process (`process.py`), which exits
with them. For a fast start, a fork server with all modules imported (`fork_server.py`) creates that process.
"""
