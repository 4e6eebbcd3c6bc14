#!/usr/bin/env bash
# Docker Compose 5.5.1: an override file that names the database again, to add a queue, ends the wait until it is healthy.
#
# compose.yaml lets the shop wait for `db: {condition: service_healthy}`. A second file with `depends_on: [db, queue]` is to add
# one service, and lists are joined. But the short form stands for "started", and this writes over the condition. So the shop
# begins while the database still starts: it mostly works on a fast machine, and fails after an upgrade that takes the database a
# minute. `extends` does the same. Name only new services in the second file, or repeat the condition there.
#
# Seen: on what the shop waits, with the first file alone, and with each of two second ones.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tool" -c conda-forge docker-compose=5.5.1 >/dev/null 2>&1
cat > compose.yaml <<'YAML'
services:
  shop:
    image: shop:1
    depends_on:
      db: {condition: service_healthy}
  db: {image: db:1}
  queue: {image: queue:1}
YAML
echo 'services: {shop: {depends_on: [queue]}}' > new.yaml
echo 'services: {shop: {depends_on: [db, queue]}}' > both.yaml
waits() {
    tool/bin/docker-compose "$@" config --format json |
        python3 -c 'import json, sys
services = json.load(sys.stdin)["services"]["shop"]["depends_on"]
print(*(name + " " + one["condition"] for name, one in services.items()), sep=", ")'
}
seen=$(
    echo "first file: $(waits -f compose.yaml)"
    echo "with [queue]: $(waits -f compose.yaml -f new.yaml)"
    echo "with [db, queue]: $(waits -f compose.yaml -f both.yaml)"
)
echo "$seen"
[[ $seen == "first file: db service_healthy
with [queue]: db service_healthy, queue service_started
with [db, queue]: db service_started, queue service_started" ]]
