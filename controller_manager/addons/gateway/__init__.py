"""Implements the Gateway API: resolves listeners and routes, and publishes them for the node proxies.

Begin with `route_attachment.py`; `controller.py` writes its results. `kube_proxy/ingress` serves the routes.
"""
