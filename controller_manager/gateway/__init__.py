"""Serves the Gateway API: decides which listeners and routes there are, and publishes them for the nodes' proxies.

Begin with `route_attachment.py`; `controller.py` writes what it says. `kube_proxy/http` carries the routes out.
"""
