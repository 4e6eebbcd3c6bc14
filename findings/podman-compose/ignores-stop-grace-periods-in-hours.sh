#!/usr/bin/env bash
# podman-compose 1.6.0 kills a service with `stop_grace_period: 1h` after ten seconds.
#
# It reads minutes and seconds, and takes every length with hours for "nothing said", without a word. Podman's own default is
# ten seconds. So it is those who ask for the longest time, for a database or a long job, that get the shortest, and only when
# they stop it. "60m" works.
#
# Seen: what podman is told to do; a small program takes its place here and writes that down. "-t" is missing for 1h and 1h30m.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q podman-compose==1.6.0 2>/dev/null
mkdir bin
cat > bin/podman <<'SH'
#!/bin/sh
case "$*" in
*--version*) echo "podman version 5.6.0" ;;
*json*) echo "[]" ;;
stop*) echo "$*" >> stops ;;
esac
SH
chmod +x bin/podman
cat > compose.yaml <<'YAML'
name: shop
services:
  seconds: {image: example, stop_grace_period: 90s}
  minutes: {image: example, stop_grace_period: 60m}
  hour: {image: example, stop_grace_period: 1h}
  hours: {image: example, stop_grace_period: 1h30m}
YAML
PATH=$folder/bin:$PATH venv/bin/podman-compose stop 2>/dev/null
seen=$(sort stops)
echo "$seen"
[[ $seen == "stop -t 3600 shop_minutes_1
stop -t 90 shop_seconds_1
stop shop_hour_1
stop shop_hours_1" ]]
