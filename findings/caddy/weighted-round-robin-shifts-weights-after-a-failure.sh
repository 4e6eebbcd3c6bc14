#!/usr/bin/env bash
# Caddy 2.11.2: three servers with the weights 1, 1 and 8; the first fails, and the second, small one gets 90 of 100 requests.
#
# `lb_policy weighted_round_robin 1 1 8` shares by weight while all are well. When one is down, Caddy still draws a place by all three
# weights, and looks it up in the list of those that are left: the large server has moved to the second place, and the third place, which is
# drawn most often, is the first again. So the failure of a server that hardly matters overloads the next one. With two servers, or if the
# last one fails, nothing shows. The code of August 2026 is the same. Name the largest server first.
#
# Seen: who answers 100 requests while all run, and while the first is down, for both orders.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
micromamba create -y -q -p "$folder/tool" -c conda-forge caddy=2.11.2 >/dev/null 2>&1
read -r PROXY FIRST SMALL LARGE DOWN < <(python3 -c '
import socket
sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(5)]
print(*(one.getsockname()[1] for one in sockets))')
export PROXY FIRST SMALL LARGE DOWN HOME="$folder"
share() {
    cat > "$folder/Caddyfile" <<CADDY
{
    admin off
    auto_https off
}
http://127.0.0.1:$PROXY {
    reverse_proxy $1 {
        lb_policy weighted_round_robin $2
        fail_duration 1m
        lb_try_duration 2s
        lb_try_interval 10ms
    }
}
http://127.0.0.1:$FIRST {
    respond first
}
http://127.0.0.1:$SMALL {
    respond small
}
http://127.0.0.1:$LARGE {
    respond large
}
CADDY
    timeout 60 "$folder/tool/bin/caddy" run --config "$folder/Caddyfile" >/dev/null 2>&1 &
    url="http://127.0.0.1:$PROXY/[1-100]"
    curl -s --retry 20 --retry-connrefused --retry-delay 1 "$url" >/dev/null
    curl -s "$url" | grep -o 'first\|small\|large' | sort | uniq -c | tr -s '\n ' ' ' | sed 's/ $//'
    kill $!
    wait $! || true
}
seen=$(
    echo "all run:$(share "127.0.0.1:$FIRST 127.0.0.1:$SMALL 127.0.0.1:$LARGE" "1 1 8")"
    echo "first down:$(share "127.0.0.1:$DOWN 127.0.0.1:$SMALL 127.0.0.1:$LARGE" "1 1 8")"
    echo "large one first:$(share "127.0.0.1:$LARGE 127.0.0.1:$DOWN 127.0.0.1:$SMALL" "8 1 1")"
)
echo "$seen"
[[ $seen == "all run: 10 first 80 large 10 small
first down: 10 large 90 small
large one first: 90 large 10 small" ]]
