#!/usr/bin/env bash
# Ansible's kubernetes.core 6.6.0: k8s_rollback gives "web" the containers of "api", if both are in one namespace.
#
# It looks for the previous ReplicaSet by the names of the labels and without their values. So each Deployment with a label "app" is a
# candidate, and the first whose revision has the right number wins. Kubernetes refuses that, since the labels do not fit: the way back,
# tried with one application, fails in the night when it is needed. And where it succeeds, all annotations of the Deployment are gone:
# those that Argo CD or Reloader go by, and what `kubectl apply` remembers to remove fields. Use `kubectl rollout undo`.
#
# Seen: the image and the annotations that it sends for "web", whose annotation says owner=shop, alone and beside "api".
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile ansible-core==2.19.15 kubernetes==37.0.3 2>/dev/null
venv/bin/pip download -q --no-deps --only-binary=:all: --python-version 3.13 ansible==15.0.0 2>/dev/null
unzip -q ansible-*.whl 'ansible_collections/kubernetes/core/*'
cat > undo.py <<'PY'
import json
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def workload(kind, app, revision, **annotations):
    labels = {"app": app}
    template = {
        "metadata": {"labels": {**labels, "pod-template-hash": revision}},
        "spec": {"containers": [{"name": "main", "image": f"{app}:{revision}"}]},
    }
    metadata = {"name": app, "annotations": {"deployment.kubernetes.io/revision": revision, **annotations}}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec}


VERSION = {"groupVersion": "apps/v1", "version": "v1"}
PATHS = {"deployments": "Deployment", "replicasets": "ReplicaSet"}
KINDS = [{"name": path, "kind": kind, "namespaced": True, "verbs": ["get"]} for path, kind in PATHS.items()]
ANSWERS = {
    "/version": {"major": "1", "minor": "35", "gitVersion": "v1.35.0"},
    "/apis": {"kind": "APIGroupList", "groups": [{"name": "apps", "versions": [VERSION], "preferredVersion": VERSION}]},
    "/apis/apps/v1": {"kind": "APIResourceList", "groupVersion": "apps/v1", "resources": KINDS},
    "/apis/apps/v1/namespaces/shop/deployments/web": workload("Deployment", "web", "2", owner="shop"),
}


class Cluster(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.command == "PATCH":
            template, annotations = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            print(template["value"]["spec"]["containers"][0]["image"], *annotations["value"])
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(ANSWERS[self.path.partition("?")[0]]).encode())

    do_PATCH = do_GET

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Cluster)
threading.Thread(target=server.serve_forever, daemon=True).start()
arguments = {"host": f"http://127.0.0.1:{server.server_port}", "api_key": "token", "namespace": "shop", "name": "web"}
arguments |= {"api_version": "apps/v1", "kind": "Deployment"}
for apps in (["web"], ["api", "web"]):
    sets = [workload("ReplicaSet", app, "1") for app in apps]
    found = {"apiVersion": "apps/v1", "kind": "ReplicaSetList", "metadata": {}, "items": sets}
    ANSWERS["/apis/apps/v1/namespaces/shop/replicasets"] = found
    command = ["venv/bin/ansible", "localhost", "-m", "kubernetes.core.k8s_rollback", "-a", json.dumps(arguments)]
    subprocess.run(command, capture_output=True)
PY
seen=$(env HOME="$folder" KUBECONFIG=/dev/null ANSIBLE_COLLECTIONS_PATH="$folder" venv/bin/python undo.py)
echo "$seen"
[[ $seen == "web:1 deployment.kubernetes.io/revision
api:1 deployment.kubernetes.io/revision" ]]
