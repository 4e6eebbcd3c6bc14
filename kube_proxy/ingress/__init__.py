"""Serves the published ingress routes (`contracts/routes.py`) with HAProxy.

Begin with `haproxy.py`, which renders HAProxy's configuration from the templates in `haproxy.txt`. `routing_tables.py`
builds the routing tables that `routes.lua` looks requests up in. `service.py` is the sync loop. Nothing here knows
about Ingresses or Gateways.
"""
