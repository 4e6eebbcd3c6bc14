#!/usr/bin/env bash
# HAProxy 2.6: over HTTP/2, one payment reaches the shop six times if the shop fails after it has charged the customer.
#
# A server that closes the connection without an answer is ordinary: Go's net/http does so if a handler panics, and so does each
# program that crashes or runs out of memory. Over HTTP/1.1 HAProxy then answers 502, and nobody sends a POST again. Over HTTP/2
# it says instead that the request was refused before anybody worked on it, and writes no line into its log. Clients believe
# that: curl sends the POST five more times without --retry, and Go 1.26's client had paid 195 times after ten minutes.
# HAProxy's `retries` has no part in it. From 3.0 on only requests on connections that served others before are called refused.
# Give payments a key by which the shop knows them again, or offer only `alpn http/1.1` for them.
#
# Seen: what curl got and its error, how often the customer was charged, and what HAProxy logged. Needs Debian 12, Python 3.
set -euo pipefail
folder=$(mktemp -d)
trap 'set +eu; kill $(jobs -p) 2>/dev/null; rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -q "haproxy=2.6.12*" liblua5.3-0 libopentracing1 libopentracing-c-wrapper0 >/dev/null 2>&1
for package in *.deb; do dpkg-deb -x "$package" .; done
cat > shop.py <<'PY'
import http.server
import socketserver


class Shop(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with open("charged", "a") as charged:
            charged.write("5 EUR\n")
        raise ConnectionError("the mail server is away")


socketserver.ThreadingUnixStreamServer("shop", Shop).serve_forever()
PY
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=shop.example -keyout key.pem -out cert.pem 2>/dev/null
cat key.pem cert.pem > both.pem
cat > haproxy.cfg <<'CFG'
defaults
  mode http
  log stdout format raw local0
  option httplog
  timeout connect 5s
  timeout client 30s
  timeout server 30s
listen shop
  bind unix@proxy ssl crt both.pem alpn h2,http/1.1
  server shop unix@shop
CFG
python3 shop.py 2>/dev/null &
until [[ -S shop ]]; do sleep 0.1; done
LD_LIBRARY_PATH=$(echo usr/lib/*-linux-gnu) usr/sbin/haproxy -f haproxy.cfg >> log 2>/dev/null &
until [[ -S proxy ]]; do sleep 0.1; done
pay() {
    : > charged
    : > log
    error=0
    curl -sk "$1" --unix-socket proxy -d amount=5 -o page -w "%{http_code}" https://shop.example/payments > status || error=$?
    sleep 0.5
    echo "$1: status $(cat status), error $error, charged $(wc -l < charged) times, $(sed -n /POST/p log | wc -l) log lines"
}
seen=$(pay --http1.1; pay --http2)
echo "$seen"
[[ $seen == "--http1.1: status 502, error 0, charged 1 times, 1 log lines
--http2: status 000, error 56, charged 6 times, 0 log lines" ]]
