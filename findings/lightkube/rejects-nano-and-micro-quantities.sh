#!/usr/bin/env bash
# lightkube 1.0.2 cannot read how much CPU a pod uses: parse_quantity refuses "n" and "u".
#
# The metrics API (metrics-server, what `kubectl top` asks) answers in billionths of a core, as "2483912n". Kubernetes
# allows n, u and m in each quantity. A program that adds up what pods use, or compares it with their requests by
# equals_canonically, works with all requests and limits that people write, and fails on the first measured value.
#
# Seen: ValueError "Invalid unit suffix: n"; the official client's parse_quantity (kubernetes 37.0.3) says 0.002483912.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q lightkube==1.0.2 kubernetes==37.0.3 2>/dev/null
seen=$(venv/bin/python - <<'PY'
from kubernetes.utils.quantity import parse_quantity as official
from lightkube.utils.quantity import parse_quantity

print("kubernetes", official("2483912n"))
try:
    print("lightkube", parse_quantity("2483912n"))
except ValueError as error:
    print("lightkube", error)
PY
)
echo "$seen"
[[ $seen == "kubernetes 0.002483912"$'\n'"lightkube Invalid unit suffix: n" ]]
