#!/usr/bin/env bash
# k8s-handle 0.16.0 (deploys templates to Kubernetes): each release of an application with an autoscaler begins with one pod.
#
# Who lets an autoscaler choose the number of pods leaves `replicas` out of the manifest, and `kubectl apply` keeps the number.
# k8s-handle writes `replicas: 1` into each Deployment and StatefulSet without it and replaces the whole object. So a shop that
# needs 20 pods has one at every release, until the autoscaler has caught up. Let k8s-handle only render, and apply the files
# with kubectl.
#
# Seen: what the command sends for a Deployment that runs with 20 pods. A small server plays the part of the API server.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-deps k8s-handle==0.16.0 2>/dev/null
venv/bin/pip install -q Jinja2==3.1.2 kubernetes==24.2.0 PyYAML==6.0.2 semver==2.13.0 2>/dev/null
mkdir templates
cat > templates/shop.yaml.j2 <<'YAML'
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec: {containers: [{name: shop, image: "shop:{{ version }}"}]}
YAML
cat > config.yaml <<'YAML'
production:
  k8s_namespace: shop
  version: "1.1"
  templates:
  - template: shop.yaml.j2
YAML
cat > deploy.py <<'PY'
import json
import os
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

RUNNING = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "shop", "namespace": "shop"},
    "spec": {"replicas": 20, "selector": {}, "template": {}},
}
KINDS = [{"name": "deployments", "singularName": "", "namespaced": True, "kind": "Deployment", "verbs": ["get"]}]
VERSION = dict.fromkeys(["buildDate", "compiler", "gitCommit", "gitTreeState", "goVersion", "platform"], "")
ANSWERS = {
    "/version/": {"major": "1", "minor": "34", "gitVersion": "v1.34.0", **VERSION},
    "/apis/apps/v1": {"kind": "APIResourceList", "groupVersion": "apps/v1", "resources": KINDS},
}


class Cluster(BaseHTTPRequestHandler):
    def answer(self, body):
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def do_GET(self):
        self.answer(ANSWERS.get(self.path, RUNNING))

    def do_PUT(self):
        new = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        image = new["spec"]["template"]["spec"]["containers"][0]["image"]
        print(f"before: {RUNNING['spec']['replicas']} pods, after {image}: {new['spec']['replicas']}")
        self.answer(new)

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Cluster)
threading.Thread(target=server.serve_forever, daemon=True).start()
address = f"http://127.0.0.1:{server.server_port}"
environment = os.environ | {"K8S_MASTER_URI": address, "K8S_TOKEN": "token", "TEMP_DIR": "rendered"}
subprocess.run(["venv/bin/k8s-handle", "deploy", "-s", "production"], env=environment, check=True, capture_output=True)
PY
seen=$(venv/bin/python deploy.py)
echo "$seen"
[[ $seen == "before: 20 pods, after shop:1.1: 1" ]]
