#!/usr/bin/env bash
# Traefik 3.7.1: one of three servers is down, and with `strategy: leasttime` 98 of 100 requests fail, instead of every third.
#
# The strategy takes the server with the shortest average time until the first byte. One that never answers has no times, which counts as
# zero, so nothing beats it. The other way round, a server whose first request took a second, as is usual after a start, never gets another
# one, and its average never changes: a pod that was added under load does not help. Give such a service a `healthCheck`, which takes out
# servers that are down, and answers its requests before the others come. The code of 3.7.9 is the same.
#
# Seen: the answers to 100 requests with the usual strategy, with leasttime, and with a server that was slow once in place of the dead one.
set -euo pipefail
folder=$(mktemp -d)
trap 'set +eu; kill $(jobs -p) 2>/dev/null; rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tool" -c conda-forge traefik=3.7.1 >/dev/null 2>&1
cat > servers.py <<'PY'
import http.server
import json
import pathlib
import threading
import time


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        time.sleep(self.server.delays.pop() if self.server.delays else 0.01)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.server.title)

    def log_message(self, *_):
        pass


servers = [http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) for _ in range(5)]
first, second, slow, down, proxy = (f"http://127.0.0.1:{server.server_port}" for server in servers)
for server, title in zip(servers, (b"well ", b"well ", b"slow-once ")):
    server.title, server.delays = title, [1] if title == b"slow-once " else []
    threading.Thread(target=server.serve_forever).start()
for server in servers[3:]:
    server.server_close()
services = {
    name: {"loadBalancer": {"strategy": strategy, "servers": [{"url": url} for url in (first, second, third)]}}
    for name, strategy, third in (("wrr", "wrr", down), ("leasttime", "leasttime", down), ("slow", "leasttime", slow))
}
routers = {name: {"rule": f"Path(`/{name}`)", "service": name} for name in services}
pathlib.Path("routes.yaml").write_text(json.dumps({"http": {"routers": routers, "services": services}}))
print(proxy, flush=True)
PY
python3 servers.py > proxy &
until [[ -s proxy ]]; do sleep 0.1; done; proxy=$(<proxy)
tool/bin/traefik --entrypoints.web.address="${proxy#http://}" --providers.file.filename=routes.yaml >/dev/null 2>&1 &
until curl -sf "$proxy/wrr" >/dev/null; do sleep 0.1; done
seen=$(for name in wrr leasttime slow; do
    echo "$name: $(curl -s "$proxy/$name?[1-100]" | sed 's/Bad Gateway/failed /g' | tr ' ' '\n' | grep . | sort | uniq -c | xargs)"
done)
echo "$seen"
[[ $seen =~ ^"wrr: 3"[34]" failed 6"[67]" well
leasttime: 98 failed 2 well
slow: 1 slow-once 99 well"$ ]]
