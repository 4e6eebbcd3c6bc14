#!/usr/bin/env bash
# Traefik 3.7.1: with `strategy: hrw`, one of four servers on the ports 8081 to 8084 gets half of the visitors, and two get an
# eighth each.
#
# The strategy is to keep each visitor at one server, and to share all visitors evenly. It takes the server with the highest
# number, which it makes of the visitor's address and the server's URL. But its hash hardly mixes in the last characters, and such
# URLs differ nowhere else, like `http://shop-1` and `http://shop-2`. So one of four equal programs on a machine is full while
# others rest. Give each an address of its own, as pods have, such as 127.0.0.2:8082, or use `sticky` cookies. The code of July
# 2026 is the same.
#
# Seen: the share of 1000 visitors that each server gets, in percent, by their ports alone, and with addresses of their own.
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


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"%d" % (self.server.server_port % 10))

    def log_message(self, *_):
        pass


def start(first):
    places = {(host, first + number) for number in range(1, 5) for host in ("127.0.0.1", f"127.0.0.{number}")}
    return [http.server.ThreadingHTTPServer(place, Handler) for place in places]


for first in range(20000, 30000, 10):
    try:
        servers = start(first)
        break
    except OSError:
        continue
for server in servers:
    threading.Thread(target=server.serve_forever).start()
urls = {
    "ports": [f"http://127.0.0.1:{first + number}" for number in range(1, 5)],
    "addresses": [f"http://127.0.0.{number}:{first + number}" for number in range(1, 5)],
}
services = {name: {"loadBalancer": {"strategy": "hrw", "servers": [{"url": url} for url in urls[name]]}} for name in urls}
routers = {name: {"rule": f"Path(`/{name}`)", "service": name} for name in services}
pathlib.Path("routes.yaml").write_text(json.dumps({"http": {"routers": routers, "services": services}}))
print(f"127.0.0.1:{first + 5}", flush=True)
PY
cat > visitors.py <<'PY'
import collections
import http.client
import sys

for name in ("ports", "addresses"):
    visitors = collections.Counter()
    for number in range(1000):
        source = f"127.0.{1 + number // 250}.{1 + number % 250}"
        connection = http.client.HTTPConnection(sys.argv[1], source_address=(source, 0))
        connection.request("GET", f"/{name}")
        visitors[connection.getresponse().read().decode()] += 1
        connection.close()
    print(f"{name}:", *(f"{visitors[server] / 10:.0f}" for server in "1234"))
PY
python3 servers.py > proxy &
until [[ -s proxy ]]; do sleep 0.1; done; proxy=$(<proxy)
tool/bin/traefik --entrypoints.web.address="$proxy" --providers.file.filename=routes.yaml >/dev/null 2>&1 &
until curl -sf "http://$proxy/ports" >/dev/null; do sleep 0.1; done
seen=$(python3 visitors.py "$proxy")
echo "$seen"
[[ $seen =~ ^"ports: "2[2-8]" "1[0-5]" "1[0-5]" "(4[7-9]|5[0-3])"
addresses: "(2[0-9]|30)(" "(2[0-9]|30)){3}$ ]]
