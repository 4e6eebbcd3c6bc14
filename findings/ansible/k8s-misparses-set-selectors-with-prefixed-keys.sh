#!/usr/bin/env bash
# Ansible's kubernetes.core 6.6.0: `label_selectors: ["app.kubernetes.io/name in (web, api)"]` applies none of the objects.
#
# With this option a playbook applies the part of its manifests that has certain labels. The module reads the selectors itself, and takes
# "in" and "notin" with a key that has a slash for the name of a label, spaces and brackets included. No object has such a label, so all
# are left out, and the task ends with "ok" as if there were nothing to change. Kubernetes' recommended labels all have a slash. With
# "app in (web, api)" it works, as does "=" with any key; use that, or k8s_info, which lets Kubernetes read the selector.
#
# Seen: what happens to a ConfigMap with both labels, for three selectors that it matches.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile ansible-core==2.19.15 kubernetes==37.0.3 2>/dev/null
venv/bin/pip download -q --no-deps --only-binary=:all: --python-version 3.13 ansible==15.0.0 2>/dev/null
unzip -q ansible-*.whl 'ansible_collections/kubernetes/core/*'
cat > apply.py <<'PY'
import json
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

LABELS = {"app": "web", "app.kubernetes.io/name": "web"}
SETTINGS = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web", "namespace": "shop", "labels": LABELS}}
KIND = {"name": "configmaps", "kind": "ConfigMap", "namespaced": True, "verbs": ["get", "list", "create", "patch"]}
ANSWERS = {
    "/version": {"major": "1", "minor": "35", "gitVersion": "v1.35.0"},
    "/api/v1": {"kind": "APIResourceList", "groupVersion": "v1", "resources": [KIND]},
    "/apis": {"kind": "APIGroupList", "groups": []},
}


class Cluster(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        known = self.path in ANSWERS or self.command == "POST"
        self.send_response(200 if known else 404)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(ANSWERS.get(self.path, SETTINGS if known else {})).encode())

    do_POST = do_GET

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Cluster)
threading.Thread(target=server.serve_forever, daemon=True).start()
for selector in ("app in (web, api)", "app.kubernetes.io/name=web", "app.kubernetes.io/name in (web, api)"):
    arguments = {"host": f"http://127.0.0.1:{server.server_port}", "api_key": "token", "definition": SETTINGS}
    arguments = json.dumps({**arguments, "label_selectors": [selector]})
    done = subprocess.run(["venv/bin/ansible", "localhost", "-o", "-m", "kubernetes.core.k8s", "-a", arguments], capture_output=True)
    print(f"{selector}:", done.stdout.decode().partition(" => ")[0])
PY
seen=$(env HOME="$folder" KUBECONFIG=/dev/null ANSIBLE_COLLECTIONS_PATH="$folder" venv/bin/python apply.py)
echo "$seen"
[[ $seen == "app in (web, api): localhost | CHANGED
app.kubernetes.io/name=web: localhost | CHANGED
app.kubernetes.io/name in (web, api): localhost | SUCCESS" ]]
