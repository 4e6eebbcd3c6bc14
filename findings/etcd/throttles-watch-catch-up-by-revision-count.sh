#!/usr/bin/env bash
# etcd 3.4.16 (3.6 does the same): a watch that begins in the past gets 1000 revisions every tenth of a second, however idle the server is.
#
# So its time to catch up follows the number of revisions, not that of events or bytes: the same events come in one answer if
# transactions wrote them. No flag changes this. Who plans how long a client needs after a break should count on at most
# 10,000 revisions a second, less what is written to the watched keys meanwhile.
#
# Seen: 12,000 events of single puts came in 12 answers, over more than a second; 12,000 events of 120 transactions in one.
set -euo pipefail
folder=$(mktemp -d)
trap 'set +eu; kill %1 2>/dev/null && wait; rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -q -y -r "$folder/root" -p "$folder/env" --override-channels -c conda-forge etcd=3.4.16 >/dev/null
read -r port peers < <(python3 -c '
import socket
both = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]
print(*(one.getsockname()[1] for one in both))')
url=http://127.0.0.1:$port
env/bin/etcd --data-dir data --listen-client-urls "$url" --advertise-client-urls "$url" \
    --listen-peer-urls "http://127.0.0.1:$peers" >/dev/null 2>&1 &
for _ in $(seq 100); do env/bin/etcdctl --endpoints "$url" get ready >/dev/null 2>&1 && break; sleep 0.1; done
seen=$(python3 - "$port" <<'PY'
import json
import sys
import time
from base64 import b64encode
from http.client import HTTPConnection

EVENTS = 12_000


def key(text):
    return b64encode(text.encode()).decode()


for prefix, together in (("puts", 1), ("transactions", 100)):
    etcd = HTTPConnection("127.0.0.1", int(sys.argv[1]), timeout=60)
    for first in range(0, EVENTS, together):
        puts = [{"request_put": {"key": key(f"{prefix}/{first + n}")}} for n in range(together)]
        etcd.request("POST", "/v3/kv/txn", json.dumps({"success": puts}))
        etcd.getresponse().read()
    watch = {"key": key(f"{prefix}/"), "range_end": key(f"{prefix}0"), "start_revision": 1}
    etcd.request("POST", "/v3/watch", json.dumps({"create_request": watch}))
    answers, got, times = etcd.getresponse(), 0, []
    while got < EVENTS:
        if events := json.loads(answers.readline())["result"].get("events"):
            got += len(events)
            times.append(time.monotonic())
    etcd.close()
    print(f"{prefix}: {got} events in {len(times)} answers, over more than a second: {times[-1] - times[0] > 1}")
PY
)
echo "$seen"
[[ $seen == "puts: 12000 events in 12 answers, over more than a second: True
transactions: 12000 events in 1 answers, over more than a second: False" ]]
