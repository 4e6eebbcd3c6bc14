"""The resource metrics API (`metrics.k8s.io`), for `kubectl top` and the autoscaler. Begin with `api.py`."""
