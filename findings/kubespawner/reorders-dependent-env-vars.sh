#!/usr/bin/env bash
# jupyterhub-kubespawner 7.1.0 gives notebooks the text "postgres://$(HOST)/shop", if HOST itself names a variable of Kubernetes.
#
# A variable may name those before it in the list, others stay as text. So KubeSpawner sorts them: first those that
# name none, then those whose names are known. POSTGRES_SERVICE_HOST is not in its list, since Kubernetes adds it for the Service
# "postgres" by itself. HOST then is never ready, nor is what needs it, and all these are sorted by the alphabet, whatever order they were
# written in. It works with a fixed HOST. Write the Service's name instead of its variable, or name the first one A_HOST.
#
# Seen: the order in the pod, and what the program gets by Kubernetes' rule.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q jupyterhub-kubespawner==7.1.0 2>/dev/null
cat > notebook.py <<'PY'
import re

from kubespawner.objects import make_pod

for host in ("10.0.0.9", "$(POSTGRES_SERVICE_HOST)"):
    written = {"HOST": host, "DATABASE": "postgres://$(HOST)/shop"}
    pod = make_pod(name="notebook", image="lab", image_pull_policy="Always", cmd=["lab"], port=8888, env=written)
    known = {"POSTGRES_SERVICE_HOST": "10.0.0.9"}
    for variable in pod.spec.containers[0].env:
        known[variable.name] = re.sub(r"\$\((\w+)\)", lambda found: known.get(found[1], found[0]), variable.value)
    print(f"HOST={host}:", *known, "->", known["DATABASE"])
PY
seen=$(venv/bin/python notebook.py 2>/dev/null)
echo "$seen"
[[ $seen == 'HOST=10.0.0.9: POSTGRES_SERVICE_HOST HOST DATABASE -> postgres://10.0.0.9/shop
HOST=$(POSTGRES_SERVICE_HOST): POSTGRES_SERVICE_HOST DATABASE HOST -> postgres://$(HOST)/shop' ]]
