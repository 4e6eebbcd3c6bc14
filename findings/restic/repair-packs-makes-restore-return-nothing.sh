#!/usr/bin/env bash
# restic 0.18.1: after `repair packs`, a snapshot with one damaged file restores no file at all, although it restored all others before.
#
# A blob that fails its checksum costs only its file. The repair takes that blob out of the index, and a blob that the index lacks
# ends the restore with an error before anything is written. The snapshot stays like that until the blob is uploaded again,
# the file is excluded, or `repair snapshots` rewrites it under another ID.
#
# Seen: 2 of 3 files restored before the repair, and 0 of 3 after it, with "Unknown blob".
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
micromamba create -q -y -r "$directory/root" -p "$directory/env" --override-channels -c conda-forge restic=0.18.1 >/dev/null
restic() { RESTIC_PASSWORD=example env/bin/restic --no-cache --repo repository "$@"; }
mkdir data
for name in a b c; do head -c 100000 /dev/urandom > "data/$name"; done
restic -q init >/dev/null
restic -q backup data
pack=$(find repository/data -type f -size +200k)
chmod u+w "$pack"
dd if=/dev/zero of="$pack" bs=1 seek=150000 count=16 conv=notrunc status=none
restored() {
    restic restore latest --target "$1" > "$1.log" 2>&1 || true
    find "$1" -type f | wc -l
}
before=$(restored before)
restic repair packs "$(basename "$pack")" >/dev/null 2>&1
seen="before: $before, after: $(restored after), $(grep -o 'Unknown blob' after.log)"
echo "$seen"
[[ $seen == "before: 2, after: 0, Unknown blob" ]]
