"""The cluster's DNS server: resolves the names of Services, pods and nodes, and forwards all other queries.

Begin with `resolver.py`, which decides where an answer comes from: `zone.py`, the custom configuration (`config.py`,
parsed by `corefile.py`) or an upstream resolver (`forward.py`). `server.py` has the listeners, and `event_handlers.py`
applies watch events. The manual is docs/dns.md.
"""
