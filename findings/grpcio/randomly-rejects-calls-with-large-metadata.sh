#!/usr/bin/env bash
# grpcio 1.85.1 refuses every second call, by chance, if its metadata has 12 KB.
#
# The server has two limits, 8 KB and 16 KB. Between them it draws lots for each call, and refuses the more the closer it is
# to the upper one. A token that names many groups is that long: such a user's calls fail now and then, work when repeated,
# and never fail for colleagues in fewer groups, so people search for a fault in the network. With the server option
# `grpc.max_metadata_size` at 16384 none of these calls fails.
#
# Seen: of 200 equal calls with 7 KB none failed, with 12 KB about half, and with the option none.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q grpcio==1.85.1 2>/dev/null
cat > calls.py <<'PY'
from concurrent.futures import ThreadPoolExecutor

import grpc


class Service(grpc.GenericRpcHandler):
    def service(self, _):
        return grpc.unary_unary_rpc_method_handler(lambda request, context: request)


def refused(length, options=()):
    server = grpc.server(ThreadPoolExecutor(1), handlers=[Service()], options=options)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    count = 0
    with grpc.insecure_channel(f"127.0.0.1:{port}", options=[("grpc.enable_http_proxy", 0)]) as channel:
        for _ in range(200):
            try:
                channel.unary_unary("/example/Get")(b"", metadata=[("authorization", "x" * length)])
            except grpc.RpcError as error:
                assert error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED, error
                count += 1
    server.stop(None)
    return count


print(refused(7_000), refused(12_000), refused(12_000, [("grpc.max_metadata_size", 16_384)]))
PY
seen=$(venv/bin/python calls.py)
echo "refused of 200 calls with 7 KB, with 12 KB, with 12 KB and the option: $seen"
read -r short long raised <<< "$seen"
[[ $short -eq 0 && $long -ge 50 && $long -le 150 && $raised -eq 0 ]]
