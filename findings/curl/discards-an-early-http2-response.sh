#!/usr/bin/env bash
# curl 7.88.1, the version of Debian 12, throws a complete answer away if it comes over HTTP/2 while curl still uploads.
#
# A server that refuses a request by its head may answer at once, and then reset the stream with NO_ERROR: "keep the rest". RFC 9113,
# 8.1, forbids clients to discard that answer. If both arrive together, this curl fails with a protocol error instead, so the user
# never reads "403". Without the reset, the same curl shows the answer.
#
# Seen: with the reset "status 000, exit 92"; without it "status 403, exit 0". Needs micromamba.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -q -y -p "$folder/curl" -c conda-forge curl=7.88.1 >/dev/null
python3 -m venv venv
venv/bin/pip install -q h2==4.4.1
head -c 1000000 /dev/zero > upload
cat > early.py <<'PY'
import socket
import subprocess
from contextlib import suppress

from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import RequestReceived


def seen(resets):
    listener = socket.create_server(("127.0.0.1", 0))
    asked = ["curl/bin/curl", "-s", "-m10", "--noproxy", "*", "--http2-prior-knowledge", "--data-binary", "@upload", "-o/dev/null"]
    asked += ["-w", "status %{http_code}, exit %{exitcode}", f"http://127.0.0.1:{listener.getsockname()[1]}/"]
    curl = subprocess.Popen([*asked, "-H", "content-length:"], stdout=subprocess.PIPE, text=True)
    server = H2Connection(H2Configuration(client_side=False))
    server.initiate_connection()
    server.increment_flow_control_window(1 << 24)
    with listener.accept()[0] as peer, suppress(ConnectionError):
        while data := peer.recv(1 << 20):
            if any(isinstance(event, RequestReceived) for event in server.receive_data(data)):
                server.increment_flow_control_window(1 << 24, 1)
                server.send_headers(1, [(":status", "403"), ("content-length", "2")])
                server.send_data(1, b"no", end_stream=True)
                if resets:
                    server.reset_stream(1, 0)
            peer.sendall(server.data_to_send())
    return curl.communicate()[0]


found = seen(True), seen(False)
print("with the reset: %s; without it: %s" % found)
raise SystemExit(found != ("status 000, exit 92", "status 403, exit 0"))
PY
venv/bin/python early.py
