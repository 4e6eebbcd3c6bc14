"""The cluster's DNS server: answers queries about Services and pods, and forwards all others.

Begin with `zone.py`, which looks up names. `event_handlers.py` fills the zone from watches, `server.py` answers
queries, and `client_acl.py` decides who may ask.
"""
