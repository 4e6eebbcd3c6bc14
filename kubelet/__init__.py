"""The node agent: plans what its pods need and calls a CRI runtime to do it. `cri_shim` implements such a runtime.

Begin with `sync/pod_actions.py` (what to do for a pod) and `sync/worker.py` (the loop that does it). `agent.py` creates
and connects the parts; `docs/kubelet.md` explains the whole.
"""
