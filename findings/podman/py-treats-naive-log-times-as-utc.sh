#!/usr/bin/env bash
# podman 5.8.0 (the Python client): logs(since=datetime.now() - timedelta(minutes=5)) asks for logs from the future in Berlin.
#
# It takes a time without a zone for UTC. docker 7.2.0, whose interface it copies so that programs can change the import,
# takes it for local time, as Python does. East of Greenwich the answer is empty for hours, as if the container were silent;
# west of it there are hours too many. On servers and in CI the clock is UTC, and all is well. datetime.now(UTC) works with
# both.
#
# Seen: what both clients ask a server for, with the clock of Berlin in winter: docker 5 minutes ago, podman in 55 minutes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q podman==5.8.0 docker==7.2.0 2>/dev/null
cat > logs.py <<'PY'
import json
import threading
import time
from datetime import datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

import docker
import podman

asked = []


class Engine(BaseHTTPRequestHandler):
    def do_GET(self):
        url = urlsplit(self.path)
        body = json.dumps({"ApiVersion": "1.44", "Id": "1", "Name": "web", "Config": {"Tty": False}}).encode()
        if url.path.endswith("/logs"):
            asked.append(int(parse_qs(url.query)["since"][0]))
            body = b""
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Engine)
threading.Thread(target=server.serve_forever, daemon=True).start()
url = f"tcp://127.0.0.1:{server.server_port}"
for name, client in (("docker", docker.DockerClient(base_url=url)), ("podman", podman.PodmanClient(base_url=url))):
    list(client.containers.get("web").logs(since=datetime.now() - timedelta(minutes=5)))
    print(f"{name}: since {round((time.time() - asked[-1]) / 60)} minutes ago")
PY
seen=$(TZ=CET-1 no_proxy=127.0.0.1 venv/bin/python logs.py)
echo "$seen"
[[ $seen == "docker: since 5 minutes ago"$'\n'"podman: since -55 minutes ago" ]]
