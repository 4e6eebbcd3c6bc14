#!/usr/bin/env bash
# Docker 20.10.24 (Debian 12): a second daemon with `--bridge=none` deletes the docker0 of the daemon that already runs.
#
# `--bridge=none --iptables=false` and directories of its own look like the way to start a daemon that leaves the host's
# network alone, as for a test. But the flag makes it remove any interface named docker0, without a message. The first
# daemon still lists its network `bridge`, and cannot start a container on it until it is restarted. Start the second
# daemon in a network namespace of its own.
#
# Seen: the first daemon's bridge and `docker run`, before and after the second daemon starts. Needs Debian 12 and root.
set -euo pipefail
if [ $# = 0 ]; then
    folder=$(mktemp -d)
    trap 'rm -rf "$folder"' EXIT
    (cd "$folder" && apt-get download -q "docker.io=20.10.24*" "containerd=1.6.20*" "runc=1.1.5*" "busybox-static=1:1.35*") &>/dev/null
    # The daemons get a network of their own, and end with this script.
    unshare --net --mount --pid --fork --kill-child --mount-proc bash "$0" "$folder"
    exit
fi
folder=$1
cd "$folder"
for package in *.deb; do dpkg-deb -x "$package" .; done
export PATH=$folder/usr/bin:$folder/usr/sbin:$PATH DOCKER_HOST=unix://$folder/first/socket
mount -t tmpfs tmpfs /run
start() {
    local own=$folder/$1
    mkdir "$own"
    echo "{\"deprecated-key-path\": \"$own/key.json\"}" > "$own/config.json"
    dockerd --config-file="$own/config.json" --data-root="$own/data" --exec-root="$own/run" --pidfile="$own/pid" \
        --host="unix://$own/socket" --storage-driver=vfs --iptables=false "${@:2}" > "$own/log" 2>&1 &
    for _ in $(seq 300); do docker --host="unix://$own/socket" info >/dev/null 2>&1 && return; sleep 0.2; done
    return 1
}
report() {
    echo "$1: $(ip -brief link | grep -c '^docker0') docker0; $(docker run --rm tool /bin/busybox echo runs 2>&1 |
        grep -oE 'runs|could not find bridge docker0')"
}
start first
tar -c bin/busybox | docker import - tool >/dev/null
before=$(report "one daemon")
start second --bridge=none
seen="$before
$(report "two daemons")"
echo "$seen"
[[ $seen == "one daemon: 1 docker0; runs
two daemons: 0 docker0; could not find bridge docker0" ]]
