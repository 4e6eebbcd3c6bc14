#!/usr/bin/env bash
# kubernetes 37.0.3 (Python): Backoff(steps=10, duration=1, factor=2, cap=30) tries five times, not ten, and gives up after half a minute.
#
# `steps` is how often it tries at most, and "cap limits increased delay values", its docs say: pauses of 1, 2, 4, 8, 16 seconds, and then
# 30 each. In fact the retries end as soon as a pause would be longer than the cap, and that after one more pause without a try.
# So who sets a cap to be patient with a server that restarts gets a fraction of the time. The Go client, which these
# functions copy, does the same, but says so. Set no cap, or `factor=1` with the longest pause.
#
# Seen: the number of tries and the pauses, without and with a cap.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile kubernetes==37.0.3 2>/dev/null
cat > tries.py <<'PY'
from kubernetes.client.exceptions import ApiException
from kubernetes.utils.retry import Backoff, on_error

for cap in (0, 30):
    tries, pauses = [], []

    def request():
        tries.append(1)
        raise ApiException(status=503)

    try:
        on_error(Backoff(steps=10, duration=1, factor=2, cap=cap), lambda error: True, request, sleep_func=pauses.append)
    except ApiException:
        print(f"cap={cap}: {len(tries)} tries, pauses {pauses}")
PY
seen=$(venv/bin/python tries.py)
echo "$seen"
[[ $seen == "cap=0: 10 tries, pauses [1, 2, 4, 8, 16, 32, 64, 128, 256]"$'\n'"cap=30: 5 tries, pauses [1, 2, 4, 8, 16]" ]]
