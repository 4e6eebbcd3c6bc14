#!/usr/bin/env bash
# SeaweedFS 4.18: a file that is stored with `ttl=299m` is gone after four hours, 59 minutes too early.
#
# A time to live is a number and a unit, and the number has to fit into one byte. Larger ones are turned into the next unit, and the rest is
# dropped: 299 minutes become 4 hours, 300 hours become 12 days. Neither the answer nor the log says so. A program that computes its
# times in minutes, such as "until the download link ends", loses the file while the link is still valid. Round up yourself, to a
# number below 256: `ttl=5h`.
#
# Seen: the seconds that the store notes for three times, and those that they have.
set -euo pipefail
folder=$(mktemp -d)
trap 'set +eu; { kill -9 $(jobs -p); wait; } 2>/dev/null; rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tool" -c conda-forge seaweedfs=4.18 >/dev/null 2>&1
read -r master volume filer < <(python3 -c '
import socket
sockets = [one for _ in range(9) if (one := socket.create_server(("127.0.0.1", 0))).getsockname()[1] < 55000]
print(*(one.getsockname()[1] for one in sockets[:3]))')
mkdir data
echo report > report
tool/bin/weed -logdir=. server -dir=data -ip=127.0.0.1 -filer -master.port="$master" -volume.port="$volume" -filer.port="$filer" \
    -volume.max=50 -master.volumeSizeLimitMB=1 >/dev/null 2>&1 &
url=http://127.0.0.1:$filer/files
seen=$(while read -r ttl seconds; do
    until curl -sf -F file=@report "$url/$ttl?ttl=$ttl" >/dev/null; do sleep 0.5; done
    echo "$ttl: $(curl -s "$url/$ttl?metadata=true" | grep -o '"TtlSec":[0-9]*' | cut -d: -f2) of $seconds"
done <<< "240m 14400
299m 17940
300h 1080000")
echo "$seen"
[[ $seen == "240m: 14400 of 14400
299m: 14400 of 17940
300h: 1036800 of 1080000" ]]
