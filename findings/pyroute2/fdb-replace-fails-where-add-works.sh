#!/usr/bin/env bash
# pyroute2 0.9.7: fdb("replace") fails with "Operation not supported" for the arguments with which fdb("add") works.
#
# The library sets NTF_SELF by default, as bridge(8) does, but only for add, del and append. Without that flag the kernel looks
# for a bridge above the device. It affects overlay networks that update a VXLAN peer idempotently, and the error suggests
# that the kernel lacks something. flags=NTF_SELF works.
#
# Seen: the result of three calls in a network namespace of its own. Needs root and Python.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
python3 -m venv venv
venv/bin/pip install -q pyroute2==0.9.7 2>/dev/null
cat > fdb.py <<'PY'
from pyroute2 import IPRoute, NetlinkError

with IPRoute() as kernel:
    kernel.link("add", ifname="vx", kind="vxlan", vxlan_id=1)
    entry = {"ifindex": kernel.link_lookup(ifname="vx")[0], "lladdr": "02:00:00:00:00:01", "dst": "192.0.2.1"}
    for command, extra in (("add", {}), ("replace", {}), ("replace", {"flags": 2})):
        try:
            kernel.fdb(command, **entry, **extra)
            print(command, *extra, "ok")
        except NetlinkError as error:
            print(command, *extra, error.code)
PY
seen=$(unshare --net venv/bin/python fdb.py)
echo "$seen"
[[ $seen == "add ok
replace 95
replace flags ok" ]]
