"""`make test SUITE=registries`: one table of registry behaviours, on our CRI shim and on containerd's CRI plugin."""
