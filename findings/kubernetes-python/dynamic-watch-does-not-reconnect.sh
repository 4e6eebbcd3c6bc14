#!/usr/bin/env bash
# kubernetes 37.0.3 (Python): `for event in pods.watch():` of the dynamic client ends within an hour, without an error.
#
# API servers end each watch after half an hour to an hour, so clients have to ask again. Watch().stream(core.list_namespaced_pod) does
# that, and goes on for ever. The dynamic client, the one for custom resources, uses the same code, but always hands over a
# time limit, "none" by default, and that counts as one. The loop of an operator is over, and a program that has nothing else
# to do exits with success; tests never last that long. Put it into a `while True:`, with the last resource version.
#
# Seen: the first three events in either way, from a server that ends each watch after one.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile kubernetes==37.0.3 2>/dev/null
cat > pods.py <<'PY'
import itertools
import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from kubernetes import client, watch
from kubernetes.dynamic import DynamicClient

versions = itertools.count(1)
discovery = {
    "/api": {"kind": "APIVersions", "versions": ["v1"]},
    "/apis": {"kind": "APIGroupList", "groups": []},
    "/api/v1": {"kind": "APIResourceList", "resources": [{"name": "pods", "kind": "Pod", "namespaced": True, "verbs": []}]},
}


class Server(BaseHTTPRequestHandler):
    def do_GET(self):
        answer = discovery.get(self.path, {})
        if "watch=" in self.path:
            number = str(next(versions))
            answer = {"type": "ADDED", "object": {"kind": "Pod", "metadata": {"name": number, "resourceVersion": number}}}
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode() + b"\n")

    def log_message(self, *_):
        pass


server = HTTPServer(("127.0.0.1", 0), Server)
threading.Thread(target=server.serve_forever, daemon=True).start()
api = client.ApiClient(client.Configuration(host=f"http://127.0.0.1:{server.server_port}"))
for name, events in {
    "Watch": watch.Watch().stream(client.CoreV1Api(api).list_namespaced_pod, "default"),
    "dynamic client": DynamicClient(api).resources.get(api_version="v1", kind="Pod").watch(namespace="default"),
}.items():
    print(name, len(list(itertools.islice(events, 3))))
PY
seen=$(venv/bin/python pods.py)
echo "$seen"
[[ $seen == "Watch 3"$'\n'"dynamic client 1" ]]
