"""The storage layer: objects in etcd under upstream's keys, and the watch cache that serves reads and watches.

`reflector.py` lists and watches etcd to fill one `watch_cache.py` per resource. `listing.py` serves lists from it,
`watchers.py` fans its changes out to watches, and `store.py` writes to etcd.
"""
