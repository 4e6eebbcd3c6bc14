"""The components' client library, like client-go: REST client, informers, work queue, controller runtime, leader
election.

`informer.py` caches a collection, `controller_runner.py` is the reconcile loop, and `etcd3.py` is the datastore client.
"""

import component_base  # noqa: F401 - before httpx, whose command line it keeps out
