#!/usr/bin/env bash
# httpx 0.29.0 with httpcore 1.0.9 ignores `socket_options` when it connects through a proxy.
#
# People pass SO_KEEPALIVE there so that a watch or a long poll notices when the other side is gone. Proxies, and the firewalls
# before them, are what forgets idle connections. With one, the transport takes the same options and sets none of them:
# the program waits for ever for events. httpx2 2.18.1, its successor, sets them.
#
# Seen: SO_KEEPALIVE of the connection is 1 without a proxy, and 0 with one.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q httpx==0.29.0 httpcore==1.0.9 httpx2==2.18.1 2>/dev/null
cat > options.py <<'PY'
import socket
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import httpx2


class Answer(BaseHTTPRequestHandler):
    """A server, and a proxy too: both get a GET, and the client does not care who answers."""

    def do_GET(self):
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Answer)
threading.Thread(target=server.serve_forever, daemon=True).start()
url = f"http://127.0.0.1:{server.server_port}"
alive = (socket.SOL_SOCKET, socket.SO_KEEPALIVE)
for library in (httpx, httpx2):
    for proxy in (None, url):
        transport = library.HTTPTransport(proxy=proxy, socket_options=[(*alive, 1)])
        with library.Client(transport=transport) as client, client.stream("GET", url) as response:
            connection = response.extensions["network_stream"].get_extra_info("socket")
            print(library.__name__, "with a proxy:" if proxy else "direct:", connection.getsockopt(*alive))
PY
seen=$(venv/bin/python options.py)
echo "$seen"
[[ $seen == "httpx direct: 1
httpx with a proxy: 0
httpx2 direct: 1
httpx2 with a proxy: 1" ]]
