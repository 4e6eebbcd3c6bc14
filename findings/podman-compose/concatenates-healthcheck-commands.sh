#!/usr/bin/env bash
# podman-compose 1.6.0: a health check in compose.override.yaml is written behind the one in compose.yaml, instead of replacing it.
#
# Lists of two files are joined, but `command`, `entrypoint` and the `test` of a health check are replaced: they are one
# command each, and the Compose specification says so. This program knows it of the first two. The new check becomes arguments of the
# old program, so it never runs as it was meant: the service stays unhealthy and those that wait for it never start, or `curl`
# is content with the old address. Write `test: !override [...]`.
#
# Seen: the service after both files are merged. A small program takes the place of podman.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q podman-compose==1.6.0 2>/dev/null
mkdir bin
printf '#!/bin/sh\necho "podman version 5.6.0"\n' > bin/podman
chmod +x bin/podman
cat > compose.yaml <<'YAML'
services:
  web:
    image: shop
    command: [serve, --port, "80"]
    healthcheck:
      test: [CMD, pg_isready]
YAML
cat > compose.override.yaml <<'YAML'
services:
  web:
    command: [serve, --debug]
    healthcheck:
      test: [CMD, check, --fast]
YAML
PATH=$folder/bin:$PATH venv/bin/podman-compose config > merged.yaml 2>/dev/null
seen=$(venv/bin/python -c '
import yaml
web = yaml.safe_load(open("merged.yaml"))["services"]["web"]
print("command:", *web["command"])
print("health check:", *web["healthcheck"]["test"])')
echo "$seen"
[[ $seen == "command: serve --debug"$'\n'"health check: CMD pg_isready CMD check --fast" ]]
