#!/usr/bin/env bash
# new-pykube 26.10.0: deployment.patch() with a new image for one container removes all other containers, and the rest of this one.
#
# The method promises a "strategic merge" patch, and its parameter has that name: Kubernetes then finds the container by its name and
# changes what is given, as `kubectl patch` does. But the request says merge-patch, where a list takes the place of the old one. The
# server accepts that, and rolls out pods without their sidecars, ports and variables. A patch without lists, such as for
# replicas or labels, does what it should. pykube-ng 23.6.0, from which this package comes, does the same. Send all containers.
#
# Seen: what kind of patch reaches the server.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile new-pykube==26.10.0 2>/dev/null
cat > image.py <<'PY'
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pykube


class Server(BaseHTTPRequestHandler):
    def do_PATCH(self):
        print(self.headers["Content-Type"], self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, *_):
        pass


server = HTTPServer(("127.0.0.1", 0), Server)
threading.Thread(target=server.serve_forever, daemon=True).start()
api = pykube.HTTPClient(pykube.KubeConfig.from_url(f"http://127.0.0.1:{server.server_port}"))
web = pykube.Deployment(api, {"metadata": {"name": "web", "namespace": "default"}})
web.patch(strategic_merge_patch={"spec": {"template": {"spec": {"containers": [{"name": "web", "image": "web:2"}]}}}})
PY
seen=$(venv/bin/python image.py)
echo "$seen"
[[ $seen == "application/merge-patch+json "*'"containers": [{"name": "web", "image": "web:2"}]'* ]]
