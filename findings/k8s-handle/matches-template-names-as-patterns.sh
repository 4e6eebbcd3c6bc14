#!/usr/bin/env bash
# k8s-handle 0.16.0 (deploys templates to Kubernetes): `destroy` of db.yaml.j2 also deletes what orders-db.yaml.j2 describes.
#
# The name of a template is searched as a pattern anywhere in the paths of all templates. So a section with one template deploys,
# and destroys, the objects of each file whose name only ends like it, in subfolders as well. The README tells of patterns for
# whole folders and else writes plain file names. Write `^db\.yaml\.j2$`, and look at `k8s-handle render` first.
#
# Seen: what the command deletes for a section that names one template. A small server plays the part of the API server.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-deps k8s-handle==0.16.0 2>/dev/null
venv/bin/pip install -q Jinja2==3.1.2 kubernetes==24.2.0 PyYAML==6.0.2 semver==2.13.0 2>/dev/null
mkdir -p templates/billing
for name in db orders-db billing/db; do
  cat > "templates/$name.yaml.j2" <<YAML
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: ${name/\//-}}
spec: {}
YAML
done
cat > config.yaml <<'YAML'
demo:
  k8s_namespace: shop
  templates:
  - template: db.yaml.j2
exact:
  k8s_namespace: shop
  templates:
  - template: ^db\.yaml\.j2$
YAML
cat > destroy.py <<'PY'
import json
import os
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

KINDS = [{"name": "statefulsets", "singularName": "", "namespaced": True, "kind": "StatefulSet", "verbs": ["get"]}]
VERSION = dict.fromkeys(["buildDate", "compiler", "gitCommit", "gitTreeState", "goVersion", "platform"], "")
ANSWERS = {
    "/version/": {"major": "1", "minor": "34", "gitVersion": "v1.34.0", **VERSION},
    "/apis/apps/v1": {"kind": "APIResourceList", "groupVersion": "apps/v1", "resources": KINDS},
}
deleted = []


class Cluster(BaseHTTPRequestHandler):
    def answer(self, body):
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def do_GET(self):
        self.answer(ANSWERS[self.path])

    def do_DELETE(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        deleted.append(self.path.split("/")[-1])
        self.answer({"kind": "Status", "status": "Success"})

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Cluster)
threading.Thread(target=server.serve_forever, daemon=True).start()
address = f"http://127.0.0.1:{server.server_port}"
environment = os.environ | {"K8S_MASTER_URI": address, "K8S_TOKEN": "token", "TEMP_DIR": "rendered"}
for section in ("demo", "exact"):
    deleted.clear()
    subprocess.run(["venv/bin/k8s-handle", "destroy", "-s", section], env=environment, check=True, capture_output=True)
    print(f"{section}: {', '.join(sorted(deleted))}")
PY
seen=$(venv/bin/python destroy.py)
echo "$seen"
[[ $seen == "demo: billing-db, db, orders-db
exact: db" ]]
