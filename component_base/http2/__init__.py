"""gRPC over HTTP/2 on asyncio transports, for services whose calls are small and many.

`headers` decodes and encodes header blocks, `connection` is what both ends share (frames, flow control, keep-alive),
`server` serves `RpcService` objects and `channel` calls them. Tests connect both to grpcio's counterparts.
"""
