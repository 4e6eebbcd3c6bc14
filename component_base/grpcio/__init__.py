"""gRPC through grpcio: CRI, CSI, device plugins, DRA, KMS and probes (decision 44).

`channel` calls services and `server` serves `rpc.RpcService` objects. Both import grpcio on first use, since its
threads do not survive a fork, and the test fixture forks a running control plane.
"""
