#!/usr/bin/env bash
# grpcio 1.85.1's asyncio client reports INTERNAL "Internal error from Core" instead of the server's status, if the server
# ends a call while the client is still sending requests.
#
# It affects uploads that a server may reject early, such as containerd's Content.Write with ALREADY_EXISTS: the client
# cannot tell that from a real failure. The synchronous client always reports the server's status.
#
# Seen: of 100 equal calls, the asyncio client lost the status in 80 to 95 on a busy machine; the synchronous one in none.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
python3 -m venv venv
venv/bin/pip install -q grpcio==1.85.1 2>/dev/null
cat > upload.py <<'PY'
import asyncio
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import grpc

TARGET = "unix:upload.sock"
CHUNKS = [bytes(100_000)] * 200


class Service(grpc.GenericRpcHandler):
    def service(self, _):
        return grpc.stream_stream_rpc_method_handler(self.write)

    def write(self, requests, context):
        next(requests)
        context.abort(grpc.StatusCode.ALREADY_EXISTS, "this blob exists")


async def main():
    codes = Counter()
    async with grpc.aio.insecure_channel(TARGET) as channel:
        for _ in range(100):
            call = channel.stream_stream("/example/Write")(iter(CHUNKS))
            try:
                await call.read()
            except grpc.RpcError as error:
                codes["asyncio", error.code().name] += 1
    with grpc.insecure_channel(TARGET) as channel:
        for _ in range(100):
            codes["sync", channel.stream_stream("/example/Write")(iter(CHUNKS)).code().name] += 1
    print(dict(codes))
    assert codes["asyncio", "INTERNAL"] > 0 and codes["sync", "ALREADY_EXISTS"] == 100


server = grpc.server(ThreadPoolExecutor(1), handlers=[Service()])
server.add_insecure_port(TARGET)
server.start()
asyncio.run(main())
server.stop(None)
PY
venv/bin/python upload.py
