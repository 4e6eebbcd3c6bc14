"""The client-facing side of an etcd member: flags, certificate checks, gRPC services and monitoring endpoints."""
