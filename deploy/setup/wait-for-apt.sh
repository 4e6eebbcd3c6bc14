#!/usr/bin/env bash
# Waits up to 15 minutes while another process holds a lock of apt or dpkg, as unattended-upgrades does after a first boot.
# apt's own DPkg::Lock::Timeout does not cover the lock that `apt-get update` takes.
set -euo pipefail

find_holder() {
  lslocks --noheadings --raw --output=PATH,COMMAND,PID | awk -v lib="${DPKG_ROOT:-}/var/lib" '
    $1 == lib "/dpkg/lock-frontend" || $1 == lib "/apt/lists/lock" { holder = $2 " (process " $3 ")" }
    END { print holder }'
}

holder=$(find_holder) || exit 0 # apt-get then reports a lock itself
[[ -z $holder ]] || echo "setup: waiting for $holder, which is updating this host's packages"
while [[ -n $holder ]] && ((SECONDS < 900)); do
  sleep 1
  holder=$(find_holder)
done
