#!/usr/bin/env bash
# pykube-ng 23.6.0: `update()` puts back what was removed from an object, and mixes up lists that became shorter.
#
# Before sending, it fills the object with what stood there when it was read: missing keys come back, and lists are joined by
# position. A Service keeps the selector that was to go. If the first of three arguments goes, the last one stands there twice;
# with containers or volumes, entries get fields of their neighbours. There is no error. `update(is_strategic=False)` sends lists as
# they are; a key only goes if you set it to None instead of deleting it.
#
# Seen: what is sent after removing a label and the first argument, by both calls.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q pykube-ng==23.6.0 2>/dev/null
cat > remove.py <<'PY'
import copy
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pykube

POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "web", "namespace": "default", "labels": {"app": "web", "serves": "all"}},
    "spec": {"containers": [{"name": "web", "image": "web", "args": ["--debug", "--port=80", "--quiet"]}]},
}


class Cluster(BaseHTTPRequestHandler):
    def do_PATCH(self):
        sent = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        print(*sent["metadata"]["labels"], *sent["spec"]["containers"][0]["args"])
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(sent).encode())

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Cluster)
threading.Thread(target=server.serve_forever, daemon=True).start()
api = pykube.HTTPClient(pykube.KubeConfig.from_url(f"http://127.0.0.1:{server.server_port}"))
for is_strategic in (True, False):
    pod = pykube.Pod(api, copy.deepcopy(POD))
    del pod.obj["metadata"]["labels"]["serves"]
    del pod.obj["spec"]["containers"][0]["args"][0]
    pod.update(is_strategic)
PY
seen=$(venv/bin/python remove.py)
echo "$seen"
[[ $seen == "app serves --port=80 --quiet --quiet
app --port=80 --quiet" ]]
