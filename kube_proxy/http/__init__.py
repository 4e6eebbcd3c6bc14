"""Carries out the routes for requests from outside (`kubeclient/contracts/routes.py`) with HAProxy.

Begin with `haproxy.py`, which turns routes into HAProxy's files, whose fixed parts are in `haproxy.txt`. `tables.py`
makes the tables in which requests are looked up, and `routes.lua` does that. `service.py` is the loop that applies the
files. Nothing here knows Ingresses or Gateways.
"""
