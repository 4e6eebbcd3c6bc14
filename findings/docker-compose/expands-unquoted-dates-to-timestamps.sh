#!/usr/bin/env bash
# Docker Compose 5.5.1: a container with `environment: {API_VERSION: 2024-06-20}` gets "2024-06-20 00:00:00 +0000 UTC".
#
# Stripe, Azure and others name their versions by date. YAML reads a bare date as a point in time, and Compose writes that as Go prints it,
# in variables, labels and build arguments. The service asks for a version that does not exist, or sorts a label wrongly. The other
# form, `- API_VERSION=2024-06-20`, keeps the date, so one file can hold both. Put dates in quotes. `docker compose config` shows
# what arrives.
#
# Seen: a variable in both forms, a label and a build argument.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tool" -c conda-forge docker-compose=5.5.1 >/dev/null 2>&1
cat > compose.yaml <<'YAML'
services:
  shop:
    build: {context: ., args: {BUILT: 2026-03-01}}
    environment: {API_VERSION: 2024-06-20}
    labels: {since: 2026-03-01}
  list:
    image: shop
    environment: [API_VERSION=2024-06-20]
YAML
seen=$(tool/bin/docker-compose config | grep 2.2 | sed 's/^ *//')
echo "$seen"
[[ $seen == 'API_VERSION: "2024-06-20"
BUILT: 2026-03-01 00:00:00 +0000 UTC
API_VERSION: 2024-06-20 00:00:00 +0000 UTC
since: 2026-03-01 00:00:00 +0000 UTC' ]]
