#!/usr/bin/env bash
# restic 0.18.1 treats a wrong S3 secret key as a passing fault and retries. If it is interrupted, its final error does not name the cause.
#
# restic 0.14 fails at once with the server's message. A caller that limits the time and reads the `exit_error` of --json now learns only
# "context canceled"; the cause is in earlier lines of plain text. A missing bucket is retried too, but a missing repository in a bucket is not.
#
# Seen: a missing repository exits with 10 without a retry. With a wrong key, restic retries until it is interrupted after 10 s.
set -euo pipefail
directory=$(mktemp -d)
trap 'kill ${server:-} 2>/dev/null; rm -rf "$directory"' EXIT
cd "$directory"
micromamba create -q -y -r "$directory/root" -p "$directory/env" --override-channels -c conda-forge restic=0.18.1 rclone=1.73.3 >/dev/null
mkdir -p storage/bucket
env/bin/rclone serve s3 --config= --addr=127.0.0.1:0 --auth-key=example,right storage 2> server.log &
server=$!
for _ in {1..100}; do url=$(grep -om1 'http://127.0.0.1:[0-9]*' server.log) && break; sleep 0.2; done
list() {
    AWS_ACCESS_KEY_ID=example AWS_SECRET_ACCESS_KEY=$1 RESTIC_PASSWORD=example NO_PROXY=127.0.0.1 \
        timeout --signal=INT 10 env/bin/restic --no-cache --repo "s3:$url/bucket/repository" snapshots --json 2> "$1.log" || echo "exit $?"
    grep -q 'returned error, retrying' "$1.log" && echo "retried" || echo "not retried"
}
seen=$(echo $(list right) / $(list wrong) / "$(grep exit_error wrong.log | grep -o 'config file: context canceled')")
echo "$seen"
[[ $seen == "exit 10 not retried / exit 124 retried / config file: context canceled" ]]
