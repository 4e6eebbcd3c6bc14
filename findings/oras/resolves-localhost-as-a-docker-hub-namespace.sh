#!/usr/bin/env bash
# oras 0.2.43 (the Python client) takes localhost/shop:1 for docker.io/localhost/shop:1.
#
# The first part of an image's name is a registry if it holds a dot or a port, or if it is "localhost". The package knows the first
# two. So tests against a registry on port 80 or 443 of the own machine ask Docker Hub, and pushes go there, with its
# credentials. localhost:5000/shop:1, which everybody tries, works.
#
# Seen: the registry that oras finds in both names, and docker 7.2.0.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile oras==0.2.43 docker==7.2.0 2>/dev/null
cat > registry.py <<'PY'
from docker.auth import resolve_repository_name
from oras.container import Container

for name in ("localhost:5000/shop", "localhost/shop"):
    print(f"{name}: oras {Container(name).registry}, docker {resolve_repository_name(name)[0]}")
PY
seen=$(venv/bin/python registry.py)
echo "$seen"
[[ $seen == "localhost:5000/shop: oras localhost:5000, docker localhost:5000
localhost/shop: oras docker.io, docker localhost" ]]
