#!/usr/bin/env bash
# python-dxf 12.1.1 (files in a Docker registry): to delete one name deletes all other names of the same content.
#
# Backups, builds and models often have two names: "monday" and "newest", or "1.4.0" and "production". del_alias("monday") asks
# the registry to delete what the name stands for, not the name. No name is left then, and the next clean-up of the registry
# removes the content as well. dxf returns the hashes of the content that it "unnamed", as always. Compare get_alias() of all
# names before, or point the old name to something else first.
#
# Seen: the names before and after one of two is deleted, with the registry of Debian 12.
set -euo pipefail
folder=$(mktemp -d)
trap 'set +eu; kill "$registry" 2>/dev/null; rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -q docker-registry >/dev/null 2>&1
dpkg-deb -x docker-registry_*.deb .
python3 -m venv venv
venv/bin/pip install -q python-dxf==12.1.1 2>/dev/null
port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
cat > registry.yaml <<YAML
version: 0.1
storage: {filesystem: {rootdirectory: $folder/data}, delete: {enabled: true}}
http: {addr: "127.0.0.1:$port"}
YAML
usr/bin/docker-registry serve registry.yaml >/dev/null 2>&1 &
registry=$!
until (: < "/dev/tcp/127.0.0.1/$port") 2>/dev/null; do sleep 0.1; done
echo "all orders" > orders.sql
cat > backups.py <<'PY'
import sys

from dxf import DXF

backups = DXF(f"127.0.0.1:{sys.argv[1]}", "backups/orders", insecure=True)
content = backups.push_blob("orders.sql")
for name in ("monday", "newest"):
    backups.set_alias(name, content)
print("before:", backups.list_aliases())
backups.del_alias("monday")
print("after:", backups.list_aliases())
PY
seen=$(env -u http_proxy -u HTTP_PROXY venv/bin/python backups.py "$port")
echo "$seen"
[[ $seen == "before: ['monday', 'newest']"$'\n'"after: []" ]]
