"""The Kubernetes API server: authentication, authorization, admission, validation, storage in etcd and watches.

Start with `server.py`, which every request passes through; `request/` parses it and `verbs/` handles it. Every write
passes through `registry/writer.py`. The parts call each other through the interfaces in `interfaces.py` and are wired
together in `server_components.py`. See `docs/apiserver.md` for an overview.
"""
