#!/usr/bin/env bash
# mergerfs 2.33.5: reading SQLite's -shm file changes its ctime, although the database is idle.
#
# Writes to a shared mapping reach mergerfs when any process closes the file, and only then get their timestamp. A backup that
# pauses the writer, and compares ctimes before and after its copy, takes itself for a second writer. Needs root.
#
# Seen: whether the first and the second read after a commit change the ctime, on the disk and in the pool.
set -euo pipefail
if [[ ${1:-} != inside ]]; then
  directory=$(mktemp -d)
  trap 'rm -rf "$directory"' EXIT
  chmod 755 "$directory"
  (cd "$directory" && apt-get download -q mergerfs=2.33.5-1 >/dev/null 2>&1 && dpkg-deb -x ./*.deb package)
  # The mounts and mergerfs end with these namespaces.
  unshare --mount --pid --fork bash "$0" inside "$directory"
  exit
fi
cd "$2"
mkdir disk pool
package/usr/bin/mergerfs -o allow_other,cache.files=partial,minfreespace=1M "$PWD/disk" "$PWD/pool"
seen=$(python3 - <<'PYTHON'
import os, sqlite3, time

for place in ("disk", "pool"):
    database = sqlite3.connect(f"{place}/{place}.db")
    database.executescript("pragma journal_mode=wal; create table log(entry)")
    shared, changes = f"{place}/{place}.db-shm", []
    for _ in range(2):
        time.sleep(1.2)  # longer than mergerfs caches attributes
        before = os.stat(shared).st_ctime_ns
        with open(shared, "rb") as file:
            file.read()
        changes.append(os.stat(shared).st_ctime_ns != before)
    print(place, *changes)
PYTHON
)
echo "$seen"
[[ $seen == "disk False False
pool True False" ]]
