"""Serves the published ingress routes (`contracts/routes.py`) with HAProxy.

Begin with `haproxy.py`, which renders HAProxy's configuration from the templates in `haproxy.txt`. `routing_tables.py`
builds the routing tables that `routes.lua` looks requests up in. `service.py` is the sync loop. `access_log.py`
reads what HAProxy has served, and `traffic.py` counts it. Of Ingresses and Gateways, this package knows only the names.
"""
