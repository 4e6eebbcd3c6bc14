#!/usr/bin/env bash
# wgconfig 1.2.0 (reads and writes WireGuard's configuration): what is set for a disabled peer counts for the peer above it.
#
# disable_peer() puts "#! " before each line of the peer. add_attr() for this peer then adds a line without it, below. WireGuard
# skips the comments and takes the line as one more of the peer above, so the tunnel to Paris now calls the address of Rome. The
# library itself shows the new value at the right peer, and enable_peer() makes it right again later. Enable the peer, change it,
# and disable it again before you write the file.
#
# Seen: the file as WireGuard reads it: the only peer left has two endpoints, and the last one counts.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir/venv"
"$dir/venv/bin/pip" install -q wgconfig==1.2.0 2>/dev/null
cat >"$dir/offices.py" <<'PY'
import sys

import wgconfig

offices = wgconfig.WGConfig(sys.argv[1])
for name, network in ("Paris", "10.1.0.0/16"), ("Rome", "10.2.0.0/16"):
    offices.add_peer(name)  # in real life its public key
    offices.add_attr(name, "AllowedIPs", network)
offices.add_attr("Paris", "Endpoint", "paris.example:51820")

offices.disable_peer("Rome")  # it moves to a new house this week
offices.add_attr("Rome", "Endpoint", "rome.example:51820")
offices.write_file()
print("wgconfig: Paris has", offices.get_peer("Paris")["Endpoint"])
PY
seen="$("$dir/venv/bin/python" "$dir/offices.py" "$dir/wg0.conf")
$(grep -v -e '^#' -e '^$' "$dir/wg0.conf")"
echo "$seen"
[[ $seen == "wgconfig: Paris has paris.example:51820
[Interface]
[Peer]
PublicKey = Paris
AllowedIPs = 10.1.0.0/16
Endpoint = paris.example:51820
Endpoint = rome.example:51820" ]]
