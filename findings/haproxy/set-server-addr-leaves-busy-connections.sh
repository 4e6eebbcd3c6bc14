#!/usr/bin/env bash
# HAProxy 2.6: after `set server … addr` on the Runtime API, a client that was waiting for an answer at that moment keeps
# talking to the old address, for as long as it sends requests. Everybody else gets the new one, and `show servers state` names
# only the new one. Putting the server into maintenance before the change, and back afterwards, does not help.
#
# Controllers that use this command for new pods, and blue/green switches, so leave some users on the old version for hours:
# those with slow requests on kept connections, such as other proxies and API clients. Give a new address another server's
# place (`set server b/s1 addr …; set server b/s1 state ready; set server b/s0 state maint`): then the next request goes there.
#
# Seen: the answers to one client that asks six times; the address changes during the first request. Needs Debian 12, Python 3.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -q "haproxy=2.6.12*" liblua5.3-0 libopentracing1 libopentracing-c-wrapper0 >/dev/null 2>&1
for package in *.deb; do dpkg-deb -x "$package" .; done
cat > play.py <<'PY'
import http.client, http.server, os, socket, subprocess, sys, threading, time


class Page(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.path == "/slow":
            asked.set()
            changed.wait(60)
        body = self.server.text
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *ignored):
        pass


def serve(text):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Page)
    server.text = text
    server.daemon_threads = True
    server.handle_error = lambda *ignored: None
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


def tell(line):
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect("admin")
        connection.sendall(line.encode() + b"\n")
        while connection.recv(4096):
            pass


def ask(client, path="/"):
    client.request("GET", path)
    return client.getresponse().read().decode()


old, new = serve(b"old"), serve(b"new")
with socket.socket() as free:
    free.bind(("127.0.0.1", 0))
    port = free.getsockname()[1]
with open("haproxy.cfg", "w") as file:
    file.write(f"""\
global
    stats socket unix@admin mode 600 level admin
defaults
    mode http
    timeout connect 60s
    timeout client 60s
    timeout server 60s
listen web
    bind 127.0.0.1:{port}
    server s0 127.0.0.1:{old}
    server s1 127.0.0.1:{new} disabled
""")
proxy = subprocess.Popen(["usr/sbin/haproxy", "-f", "haproxy.cfg"], stderr=subprocess.DEVNULL)
try:
    while not os.path.exists("admin"):
        time.sleep(0.1)
    for name, command in {
        "same place": f"set server web/s0 addr 127.0.0.1 port {new}",
        "another place": f"set server web/s0 addr 127.0.0.1 port {old}; "
        "set server web/s1 state ready; set server web/s0 state maint",
    }.items():
        tell(f"set server web/s0 addr 127.0.0.1 port {old}")
        asked, changed, answers = threading.Event(), threading.Event(), []
        client = http.client.HTTPConnection("127.0.0.1", port)
        waiting = threading.Thread(target=lambda: answers.append(ask(client, "/slow")))
        waiting.start()
        asked.wait(60)
        tell(command)
        changed.set()
        waiting.join()
        answers += [ask(client) for _ in range(5)]
        other = ask(http.client.HTTPConnection("127.0.0.1", port))
        print(f"{name}: {' '.join(answers)}; another client: {other}")
finally:
    proxy.kill()
PY
seen=$(LD_LIBRARY_PATH=$(echo usr/lib/*-linux-gnu) python3 play.py)
echo "$seen"
[[ $seen == "same place: old old old old old old; another client: new
another place: old new new new new new; another client: new" ]]
