#!/usr/bin/env bash
# HAProxy 2.6 forgets a reload that it is told to do while it still does the one before, and goes on with older files.
#
# `kill -USR2`, and `docker kill -s HUP` for containers, ask for a reload. From then on until all files are read, a further
# signal is lost without a message; with many certificates or large maps that takes seconds. If two programs renew certificates
# at the same time, and each reloads HAProxy, one site keeps its old certificate until somebody reloads again. Send the next
# signal only when `show proc` on the master's socket (-S) lists the new worker.
#
# Seen: what is served and what the file says, and the same after one more signal. Lua plays the second one who changes the
# file and reloads, while HAProxy reads. Needs Debian 12.
set -euo pipefail
folder=$(mktemp -d)
trap 'set +eu; kill $(jobs -p) 2>/dev/null; wait; rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -q "haproxy=2.6.12*" liblua5.3-0 libopentracing1 libopentracing-c-wrapper0 >/dev/null 2>&1
for package in *.deb; do dpkg-deb -x "$package" .; done
cat > second.lua <<'LUA'
if os.rename("second.cfg", "haproxy.cfg") then os.execute("kill -USR2 $PPID") end
LUA
write() {
    cat > "$1.cfg" <<CFG
global
    lua-load second.lua
defaults
    mode http
    timeout client 5s
frontend web
    bind unix@web.socket
    http-request return content-type text/plain string $2
CFG
}
look() { # after how many times of reading the files
    timeout 60 sh -c "until [ \$(grep -c 'Loading success' log) -ge $1 ]; do sleep 0.1; done"
    sleep 3
    echo "served: $(curl -s --unix-socket web.socket http://web.example/), file: $(awk '/return/ {print $NF}' haproxy.cfg)"
}
write haproxy first
touch log
LD_LIBRARY_PATH=$(echo usr/lib/*-linux-gnu) usr/sbin/haproxy -W -f haproxy.cfg >log 2>&1 &
seen=$(
    look 1
    write haproxy second
    write second third
    kill -USR2 $!
    look 2
    kill -USR2 $!
    look 3
)
echo "$seen"
[[ $seen == "served: first, file: first
served: second, file: third
served: third, file: third" ]]
