#!/usr/bin/env bash
# oper8 0.1.40: a strategic merge patch with a new image for a CronJob's container removes its command, variables and volumes.
#
# The framework for operators patches its objects with the rules of Kubernetes and kustomize, as its docs say: containers are merged by
# their names. So it does, for Deployments and all others but CronJobs: its list of rules, from the package openshift, calls them "Cronjob".
# Without a rule the patch's list replaces the old one. The result is valid, and so the nightly backup runs an image without its command
# and ends well without a backup. `patchJson6902` helps.
#
# Seen: the containers of both kinds after the same patch.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile oper8==0.1.40 2>/dev/null
cat > patch.py <<'PY'
from oper8.patch_strategic_merge import patch_strategic_merge

TEMPLATES = {
    "Deployment": lambda pod: {"template": {"spec": pod}},
    "CronJob": lambda pod: {"jobTemplate": {"spec": {"template": {"spec": pod}}}},
}
backup = {"containers": [{"name": "backup", "image": "tools:1.4", "command": ["backup", "--all"], "env": [{"name": "TO", "value": "s3"}]}]}
newer = {"containers": [{"name": "backup", "image": "tools:1.5"}]}
for kind, spec in TEMPLATES.items():
    merged = patch_strategic_merge({"kind": kind, "spec": spec(backup)}, {"spec": spec(newer)})["spec"]
    while "containers" not in merged:
        merged = next(iter(merged.values()))
    print(f"{kind}:", *merged["containers"][0])
PY
seen=$(venv/bin/python patch.py)
echo "$seen"
[[ $seen == $'Deployment: name image command env\nCronJob: name image' ]]
