#!/usr/bin/env bash
# python-on-whales 0.81.0: docker.stack.deploy(env_files=...) turns PASSWORD=ab#cd into "ab".
#
# `docker stack deploy` takes no env files, so the library reads them itself and treats every "#" as the beginning of a comment.
# Docker, Compose and python-dotenv only do that at the beginning of a line or after a space. A generated password works
# with docker.run and docker.compose, which hand the file on, and the stack gets another one: a new database is set up with the
# short password, an old one refuses it.
#
# Seen: what docker is given; a small program takes its place here and writes it down. python-dotenv 1.2.4 reads ab#cd.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q python-on-whales==0.81.0 python-dotenv==1.2.4 2>/dev/null
cat > docker <<'SH'
#!/bin/sh
echo "docker gets $PASSWORD"
SH
chmod +x docker
echo "PASSWORD=ab#cd" > stack.env
echo "services: {}" > stack.yaml
seen=$(PATH=$folder:$PATH venv/bin/python - <<'PY'
from dotenv import dotenv_values
from python_on_whales import docker

print("python-dotenv reads", dotenv_values("stack.env")["PASSWORD"], flush=True)
docker.stack.deploy("shop", compose_files="stack.yaml", env_files=["stack.env"])
PY
)
echo "$seen"
[[ $seen == "python-dotenv reads ab#cd"$'\n'"docker gets ab" ]]
