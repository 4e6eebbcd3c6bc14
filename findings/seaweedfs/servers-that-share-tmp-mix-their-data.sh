#!/usr/bin/env bash
# SeaweedFS 4.18: with two independent `weed server`s on one host, the first one's bucket gets its volume in the second one's directory.
#
# Each server has its own address and -dir, and both start without an error. But the parts of a server reach each other through Unix
# sockets in /tmp, whose names contain only the port, so the later server takes over those of the earlier one. Separate network
# namespaces do not help. The upload is acknowledged, and in some runs it cannot be read back. Give each server its own /tmp.
#
# Seen: the status of an upload to server 1, and the directory with the bucket's volume, for a shared /tmp and for separate ones.
# Needs root, for the namespaces.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tool" -c conda-forge seaweedfs=4.18 >/dev/null 2>&1
echo '{"identities": [{"name": "anonymous", "actions": ["Admin", "Read", "Write", "List"]}]}' > s3.json
head -c 100000 /dev/urandom > report
cat > two-servers.sh <<'END'
mount --bind . /mnt; mount -t tmpfs tmp /tmp; mkdir "/mnt/$1"; cd "/mnt/$1"
ip link set lo up
request() { curl -sf -m 20 --noproxy '*' -o /dev/null "$@"; }
[ "$1" = shared ] || own_tmp='mount -t tmpfs tmp /tmp'
for number in 1 2; do
    mkdir "server$number"
    unshare --mount sh -c "${own_tmp:-true}; exec ../tool/bin/weed -logdir=. server -dir=server$number -s3 -s3.config=../s3.json \
        -ip=127.0.0.$number -ip.bind=127.0.0.$number -volume.max=20 -master.volumeSizeLimitMB=8" >/dev/null 2>&1 &
    for _ in $(seq 60); do request "http://127.0.0.$number:8333/" && break; sleep 1; done
done
request -X PUT http://127.0.0.1:8333/reports
status=$(request -T ../report -w '%{http_code}' http://127.0.0.1:8333/reports/report)
echo "$1: $status" $(dirname server*/reports_*.dat | sort -u)
END
seen=$(for tmp in shared separate; do unshare --net --mount --pid --fork --kill-child bash two-servers.sh "$tmp"; done)
echo "$seen"
[[ $seen == "shared: 200 server2
separate: 200 server1" ]]
