"""The foundation of every service: clock, randomness, flags, logging, metrics, certificates, gRPC hosting.

Nothing here knows Kubernetes. It imports none of our other packages. Only here may code use `time`, `random` and tasks
without a task group.
"""

import os
import sys

# httpx imports its command line client if it can, which costs every service more time and memory than httpx itself.
sys.modules.setdefault("httpx._main", None)  # type: ignore[arg-type]

#: The directory that holds this package and skiff's others: the clone, or `skiff/_packages` in a wheel.
PACKAGES_ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
