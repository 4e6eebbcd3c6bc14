#!/usr/bin/env bash
# uvloop 0.23.0 drops the end of a TLS stream if the peer closes while the reader is slow, and reports a normal end of file.
#
# A StreamReader with a full buffer pauses its transport. uvloop's TLS layer goes on reading the socket into its own
# buffer. When the TCP FIN arrives, it closes without decrypting that buffer, although the buffer ends with a correct
# close_notify. asyncio's own event loop delivers everything. It hurts proxies, and downloads that end with the connection.
#
# Seen: of 300,000 bytes, asyncio read all and uvloop 200,000 or fewer, without an exception.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
python3 -m venv venv
venv/bin/pip install -q uvloop==0.23.0
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout key.pem -out cert.pem 2>/dev/null
cat > download.py <<'PY'
import asyncio
import contextlib
import socket
import ssl
import time

import uvloop


def serve(listener):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("cert.pem", "key.pem")
    with context.wrap_socket(listener.accept()[0], server_side=True) as connection:
        for _ in range(3):
            connection.sendall(bytes(100_000))
            time.sleep(0.5)
        connection.setblocking(False)
        with contextlib.suppress(ssl.SSLWantReadError):
            connection.unwrap()  # sends close_notify


async def download():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = asyncio.create_task(asyncio.to_thread(serve, listener))
        context = ssl.create_default_context(cafile="cert.pem")
        reader, writer = await asyncio.open_connection(*listener.getsockname(), ssl=context, server_hostname="localhost")
        await server
        await asyncio.sleep(0.5)
        return len(await reader.read())


with_asyncio, with_uvloop = asyncio.run(download()), uvloop.run(download())
print(f"bytes read of 300000: {with_asyncio} with asyncio, {with_uvloop} with uvloop")
raise SystemExit(not with_uvloop < with_asyncio == 300_000)
PY
venv/bin/python download.py
