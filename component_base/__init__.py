"""The foundation of every service: clock, randomness, flags, logging, metrics, certificates, gRPC hosting.

Nothing here knows Kubernetes. It imports none of our other packages. Only here may code use `time`, `random` and tasks
without a task group.
"""

import sys

from component_base import compiled

# httpx imports its command line client if it can, which costs every service more time and memory than httpx itself.
sys.modules.setdefault("httpx._main", None)  # type: ignore[arg-type]

#: Human-readable status of the mypyc-compiled modules.
COMPILED = compiled.install_finder()
