#!/usr/bin/env bash
# HAProxy 2.6: with `hash-type consistent`, five of six pages change their cache after the first of four caches has left the
# configuration, even if their own cache is still there. After the last one has left, none of those do.
#
# People choose this type to keep caches warm. But HAProxy places servers on its ring by their ids, and an id is the place in the
# list unless you give one. The manual of 2.6 says that ids are only for statistics. So after the reload all later servers move,
# and nearly all requests reach the slow servers behind the caches at once. A new server in the middle of a sorted list does the
# same. Give each server an `id` that stays, or, from 3.0 on, use `hash-key addr`.
#
# Seen: of 2000 pages, those of the caches that stay, and how many of them are asked elsewhere. Needs Debian 12, Python 3.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -q "haproxy=2.6.12*" liblua5.3-0 libopentracing1 libopentracing-c-wrapper0 >/dev/null 2>&1
for package in *.deb; do dpkg-deb -x "$package" .; done
cat > play.py <<'PY'
import http.client, os, socket, subprocess, time

lines = ["defaults", "mode http", "timeout connect 60s", "timeout client 60s", "timeout server 60s"]
for cache in "abcd":
    lines += [f"listen {cache}", f"bind unix@{cache}", f"http-request return content-type text/plain string {cache}"]
for caches in "abcd", "abc", "bcd":
    for ids in "", "-ids":
        lines += [f"listen {caches}{ids}", f"bind unix@{caches}{ids}", "balance uri", "hash-type consistent"]
        lines += [f"server cache-{cache} unix@{cache}" + (f" id {ord(cache)}" if ids else "") for cache in caches]
with open("haproxy.cfg", "w") as file:
    file.write("\n".join(lines) + "\n")


def ask(proxy):
    client = http.client.HTTPConnection("pages")
    client.sock = socket.socket(socket.AF_UNIX)
    client.sock.connect(proxy)
    for number in range(2000):
        client.request("GET", f"/pages/{number}")
        yield client.getresponse().read().decode()


proxy = subprocess.Popen(["usr/sbin/haproxy", "-f", "haproxy.cfg"])
try:
    while not os.path.exists("bcd-ids"):
        time.sleep(0.1)
    for what, caches, ids in ("last", "abc", ""), ("first", "bcd", ""), ("first, with ids", "bcd", "-ids"):
        pages = [(old, new) for old, new in zip(ask("abcd" + ids), ask(caches + ids)) if old in caches]
        print(f"without the {what}: {sum(old != new for old, new in pages)} of {len(pages)}")
finally:
    proxy.kill()
PY
seen=$(LD_LIBRARY_PATH=$(echo usr/lib/*-linux-gnu) python3 play.py)
echo "$seen"
[[ $seen == "without the last: 0 of 1427
without the first: 1166 of 1397
without the first, with ids: 0 of 1539" ]]
