#!/usr/bin/env bash
# cloudcoil 0.8.0: with Config(cache=True), Pod.list(label_selector="app=web,tier=front") returns all pods of the namespace.
#
# "Simple caching - just add cache=True!" Lists then come from the program's memory, which only understands a single condition with
# a single "=". Two labels, "app==web", "app in (web)" and a bare key select everything, and "app!=web" nothing, without an error.
# Without the cache all is right. So a clean-up that went well for months deletes the database on the day when somebody makes
# it faster. Ask Kubernetes itself for such lists: config.client_for(Pod, cached=False).
#
# Seen: what each selector finds in a namespace with a pod "web" and a pod "db". Needs micromamba, for Python 3.14.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/python" --override-channels -c conda-forge python=3.14 pip >/dev/null 2>&1
python/bin/pip install -q cloudcoil==0.8.0 cloudcoil-models-kubernetes==1.32.1.3 2>/dev/null
cat > pods.py <<'PY'
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cloudcoil.client import Config
from cloudcoil.models.kubernetes.core.v1 import Pod

KIND = {"name": "pods", "singularName": "pod", "namespaced": True, "kind": "Pod", "verbs": ["get", "list", "watch"]}
WEB = {"metadata": {"name": "web", "namespace": "default", "labels": {"app": "web", "tier": "front"}}}
DATABASE = {"metadata": {"name": "db", "namespace": "default", "labels": {"app": "db"}}}
ANSWERS = {
    "/version": {"major": "1", "minor": "25"},
    "/api": {"versions": ["v1"]},
    "/api/v1": {"resources": [KIND]},
    "/apis": {"groups": []},
    "/api/v1/pods": {"apiVersion": "v1", "kind": "PodList", "metadata": {"resourceVersion": "7"}, "items": [WEB, DATABASE]},
}


class Cluster(BaseHTTPRequestHandler):
    def do_GET(self):
        path, _, query = self.path.partition("?")
        self.send_response(200)
        self.end_headers()
        if "watch=" in query:
            time.sleep(2)
        else:
            self.wfile.write(json.dumps(ANSWERS[path]).encode())

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Cluster)
threading.Thread(target=server.serve_forever, daemon=True).start()
with Config(server=f"http://127.0.0.1:{server.server_port}", namespace="default", token="token", cache=True) as config:
    while not config.cache.get_informer(Pod, sync=True).has_synced():
        time.sleep(0.1)
    for selector in ("app=web", "app=web,tier=front", "app in (web)"):
        print(f"{selector}:", *(pod.metadata.name for pod in Pod.list(label_selector=selector)))
PY
seen=$(env -u KUBECONFIG HOME="$folder" python/bin/python pods.py)
echo "$seen"
[[ $seen == "app=web: web
app=web,tier=front: web db
app in (web): web db" ]]
