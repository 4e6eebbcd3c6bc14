#!/usr/bin/env bash
# cel-python 0.5.0: string(true) is "True", and string() of a time or duration loses what is below a second.
#
# CEL writes true, 1.5s and 2026-01-01T00:00:00.5Z. Rules that build a key or compare with a label, such as
# `labels.enabled == string(spec.enabled)`, are false here and true in Kubernetes; two moments of one second get one key.
#
# Seen: True 1s 2026-01-01T00:00:00Z
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q cel-python==0.5.0 2>/dev/null
seen=$(venv/bin/python - <<'PY'
import celpy

environment = celpy.Environment()
for value in ("true", 'duration("1.5s")', 'timestamp("2026-01-01T00:00:00.5Z")'):
    print(environment.program(environment.compile(f"string({value})")).evaluate({}), end=" ")
PY
)
echo "$seen"
[[ $seen == "True 1s 2026-01-01T00:00:00Z " ]]
