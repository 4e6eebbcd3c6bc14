#!/usr/bin/env bash
# prometheus-node-exporter-collectors (Debian 12): deleted_libraries.py tells Prometheus how many programs still use a library
# that an upgrade has replaced. It counts only one such library of each program.
#
# A program that was not restarted after an upgrade of three libraries is counted for the one that comes first in its memory, and
# for that alone. So the panel for `library_name="libpq.so.5.15"` says that nobody uses the old one any more, while the shop still
# runs with the bug that the new one mends. Only the sum over all libraries is right: it is the number of programs to restart.
#
# Seen: the counts for one program that holds three deleted libraries, and for three programs that hold one each. Needs Debian 12
# and Python 3.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -q prometheus-node-exporter-collectors >/dev/null 2>&1
dpkg-deb -x prometheus-node-exporter-collectors*.deb .
cat > shop.py <<'PY'
import mmap, os, sys

os.makedirs("shop/lib", exist_ok=True)
libraries = []
for name in sys.argv[1:]:
    with open(f"shop/lib/{name}", "w+b") as file:
        file.write(bytes(4096))
        file.flush()
        libraries.append(mmap.mmap(file.fileno(), 4096))
    os.remove(f"shop/lib/{name}")
print("ready", flush=True)
sys.stdin.read()
PY
cat > play.sh <<'SH'
for libraries in "$@"; do
    coproc python3 shop.py $libraries
    read -r <&"${COPROC[0]}"
done 2>/dev/null
python3 usr/share/prometheus-node-exporter-collectors/deleted_libraries.py |
    sed -n 's/.*library_name="\(.*\)"}/\1/p' | paste -sd ,
SH
# The scripts run among themselves, so that other programs don't count.
seen="one program: $(unshare -rpf --mount-proc bash play.sh "libpq.so.5.15 libxml2.so.2.9.14 libz.so.1.2.13")
three programs: $(unshare -rpf --mount-proc bash play.sh libpq.so.5.15 libxml2.so.2.9.14 libz.so.1.2.13)"
echo "$seen"
[[ $seen == "one program: libz.so.1.2.13 1
three programs: libpq.so.5.15 1,libxml2.so.2.9.14 1,libz.so.1.2.13 1" ]]
