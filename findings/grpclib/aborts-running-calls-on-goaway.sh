#!/usr/bin/env bash
# grpclib 0.4.9 ends all running calls when the server says that it will take no new ones on this connection.
#
# Servers close connections of a certain age, so that clients find new pods: `grpc.max_connection_age_ms`, and the same in
# Envoy and other proxies. They send GOAWAY first and let the calls end that have begun. grpclib closes the connection at
# once. A long stream never lives longer than the connection may, and under load some calls fail at each change, with
# "Connection lost", although the network and the server are well.
#
# Seen: a call of 2 seconds, on a server that ages connections after half a second and gives calls a minute: grpclib fails
# with StreamTerminatedError, grpcio 1.85.1 has the answer.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q grpclib==0.4.9 grpcio==1.85.1 2>/dev/null
cat > calls.py <<'PY'
import asyncio
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
from grpclib.client import Channel, UnaryUnaryMethod
from grpclib.encoding.base import CodecBase
from grpclib.exceptions import StreamTerminatedError


class Bytes(CodecBase):
    __content_subtype__ = "proto"

    def encode(self, message, message_type):
        return message

    def decode(self, data, message_type):
        return data


class Service(grpc.GenericRpcHandler):
    def service(self, _):
        return grpc.unary_unary_rpc_method_handler(self.answer)

    def answer(self, request, context):
        time.sleep(2)
        return b"answer"


async def ask(port):
    async with Channel("127.0.0.1", port, codec=Bytes()) as channel:
        try:
            return await UnaryUnaryMethod(channel, "/example.Example/Get", bytes, bytes)(b"")
        except StreamTerminatedError as error:
            return repr(error)


ages = [("grpc.max_connection_age_ms", 500), ("grpc.max_connection_age_grace_ms", 60_000)]
server = grpc.server(ThreadPoolExecutor(1), handlers=[Service()], options=ages)
port = server.add_insecure_port("127.0.0.1:0")
server.start()
print("grpclib:", asyncio.run(ask(port)))
with grpc.insecure_channel(f"127.0.0.1:{port}", options=[("grpc.enable_http_proxy", 0)]) as channel:
    print("grpcio:", channel.unary_unary("/example.Example/Get")(b""))
server.stop(None)
PY
seen=$(venv/bin/python calls.py)
echo "$seen"
[[ $seen == "grpclib: StreamTerminatedError('Connection lost')"$'\n'"grpcio: b'answer'" ]]
