"""Implements Ingress: computes the routes and publishes them for the node proxies.

Begin with `routing.py`, which translates Ingresses into routes; `controller.py` writes them.
`kube_proxy/ingress` serves
them.
"""
