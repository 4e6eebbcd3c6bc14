"""gRPC through grpcio: CRI, CSI, device plugins, DRA, KMS and probes (decision 44).

`channel` calls services and `server` serves `rpc.RpcService` objects. Both import grpcio on first use, since its
threads do not survive a fork, and the test fixture forks a running control plane.
"""

import os

# uvloop starts subprocesses with fork(2), for which grpcio would stop and restart its threads. They exec at once.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
# Failures reach the caller as status codes. grpcio's informational lines would bypass our log format.
os.environ.setdefault("GRPC_VERBOSITY", "ERROR")
