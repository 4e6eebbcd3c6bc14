#!/usr/bin/env bash
# k8s 0.28.0 (a client for Kubernetes): changing a deployment's replicas takes away its disk, its security settings and more.
#
# get() reads only the fields that the library has classes for, and save() sends the whole object back in place of the old one, so
# all others are gone. Volumes of a PersistentVolumeClaim are among them, and Kubernetes makes an emptyDir of a volume that is
# only a name: the database starts anew without data, and what it writes is lost with its pod. Use it only for objects that it
# made itself, and the official client's patch calls for others.
#
# Seen: what is sent to the server after nothing but replicas was set: no claim, no subPath, no security context.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir/venv"
"$dir/venv/bin/pip" install -q k8s==0.28.0 2>/dev/null
cat >"$dir/scale.py" <<'PY'
import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from k8s import config
from k8s.models.deployment import Deployment

container = {
    "name": "db",
    "image": "postgres:17",
    "securityContext": {"runAsNonRoot": True},
    "volumeMounts": [{"name": "data", "mountPath": "/var/lib/postgresql/data", "subPath": "orders"}],
}
pod = {"containers": [container], "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "orders"}}]}
stored = {
    "metadata": {"name": "orders-db", "namespace": "shop"},
    "spec": {"replicas": 0, "template": {"metadata": {"labels": {"app": "orders-db"}}, "spec": pod}},
}


class Cluster(BaseHTTPRequestHandler):
    def do_GET(self):
        body = json.dumps(stored).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_PUT(self):
        stored.clear()
        stored.update(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.do_GET()

    def log_message(self, *args):
        pass


def show(when):
    spec = stored["spec"]["template"]["spec"]
    mine = spec["containers"][0]
    print(f"{when}: replicas {stored['spec']['replicas']}, volumes {spec['volumes']}")
    print("  mounts", mine["volumeMounts"], "security context", mine.get("securityContext"))


server = HTTPServer(("127.0.0.1", 0), Cluster)
threading.Thread(target=server.serve_forever, daemon=True).start()
config.api_server = f"http://127.0.0.1:{server.server_port}"

show("before")
deployment = Deployment.get("orders-db", "shop")
deployment.spec.replicas = 1
deployment.save()
show("after")
PY
seen=$(env -u http_proxy -u HTTP_PROXY "$dir/venv/bin/python" "$dir/scale.py")
echo "$seen"
[[ $seen == *"
after: replicas 1, volumes [{'name': 'data'}]
  mounts [{'name': 'data', 'mountPath': '/var/lib/postgresql/data'}] security context None" ]]
