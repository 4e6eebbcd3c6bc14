#!/usr/bin/env bash
# kubectl 1.33.4: `exec` and `attach` now and then lose the output that arrives right behind the WebSocket handshake.
#
# The client begins to read before it has made its streams, and drops what belongs to none yet; only a line on standard error tells.
# It ends with 0 nevertheless, or with 1 and "closed all streams".
# So the faster a server answers, the more is lost: gateways, test servers, runtimes that repeat earlier output to who attaches.
# Scripts get an empty text once in some hundred calls. A server can wait for the client's first message, or for a moment.
#
# Seen: of up to 3000 calls, four at a time, some print nothing with 1.33.4; with 1.34.3 all print. Needs micromamba.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
for version in 1.33.4 1.34.3; do micromamba create -y -q -p "$folder/$version" -c conda-forge kubernetes-client=$version >/dev/null 2>&1; done
cat > calls.py <<'PY'
import base64
import hashlib
import json
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

POD = {"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "web", "namespace": "default"}, "spec": {"containers": [{"name": "c"}]}}
ANSWERS = {
    "/api": {"kind": "APIVersions", "versions": ["v1"]},
    "/apis": {"kind": "APIGroupList", "apiVersion": "v1", "groups": []},
    "/api/v1": {"groupVersion": "v1", "resources": [{"name": "pods", "namespaced": True, "kind": "Pod", "verbs": ["get"]}]},
}


class Cluster(BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1

    def do_GET(self):
        if key := self.headers["Sec-WebSocket-Key"]:
            accept = hashlib.sha1(f"{key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11".encode()).digest()
            headers = {"Upgrade": "websocket", "Connection": "Upgrade", "Sec-WebSocket-Protocol": "v5.channel.k8s.io"}
            headers["Sec-WebSocket-Accept"] = base64.b64encode(accept).decode()
            messages = (b"\x01hello\n", b'\x03{"status":"Success"}')
            code, body = 101, b"".join(bytes([0x82, len(one)]) + one for one in messages) + b"\x88\x02\x03\xe8"
            self.close_connection = True
        else:
            code, body = 200, json.dumps(ANSWERS.get(self.path.partition("?")[0], POD)).encode()
            headers = {"Content-Type": "application/json", "Content-Length": len(body)}
        self.send_response(code)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)
        self.wfile.flush()
        if key:
            self.rfile.read(1)  # the client leaves first

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Cluster)
threading.Thread(target=server.serve_forever, daemon=True).start()


def lost(version, calls):
    """The first complaint of each call that printed nothing."""
    words = [f"{version}/bin/kubectl", f"--server=http://127.0.0.1:{server.server_port}", "--kubeconfig=/dev/null", "--cache-dir=cache"]
    with ThreadPoolExecutor(4) as pool:
        done = pool.map(lambda _: subprocess.run([*words, "exec", "web", "--", "greet"], capture_output=True, text=True, check=False), range(calls))
        return [one.stderr.partition("] ")[2].splitlines()[0] for one in done if one.stdout != "hello\n"]


for calls in range(100, 3001, 100):
    if found := lost("1.33.4", 100):
        break
print("1.33.4:", *set(found))
print("1.34.3:", len(lost("1.34.3", 2 * calls)), "lost")
PY
seen=$(python3 calls.py)
echo "$seen"
[[ $seen == "1.33.4: Unknown stream id 1, discarding message"$'\n'"1.34.3: 0 lost" ]]
