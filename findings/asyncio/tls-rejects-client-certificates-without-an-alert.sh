#!/usr/bin/env bash
# TLS servers of asyncio and uvloop 0.23.0 refuse a client's certificate and tell nobody why: no alert, and no line in the log.
#
# OpenSSL writes the alert into a buffer, and both close the connection without sending it. A blocking server with the same
# SSLContext sends it. In TLS 1.3 the client has finished its handshake by then, so it gets no error at all: it reads an empty
# answer. This hurts who runs mutual TLS on these loops: a wrong certificate looks like a server that has crashed. For asyncio,
# the missing alert is known as python/cpython#98078.
#
# Seen with Python 3.11: "certificate required" and "unknown CA" from the blocking server, b'' from both loops. Needs Python and openssl.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv env
env/bin/pip install -q uvloop==0.23.0
for name in known stranger; do
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 1 -subj /CN=$name -addext subjectAltName=DNS:localhost \
    -keyout $name.key -out $name.crt 2>/dev/null
done
timeout 30 env/bin/python - <<'END'
import asyncio, contextlib, io, logging, socket, ssl, threading
import uvloop

logging.basicConfig(level=logging.INFO, stream=(log := io.StringIO()))
context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile="known.crt")
context.load_cert_chain("known.crt", "known.key")
context.verify_mode = ssl.CERT_REQUIRED

def blocking(listener):
    while True:
        with contextlib.suppress(ssl.SSLError), context.wrap_socket(listener.accept()[0], server_side=True) as client:
            client.sendall(b"hello")

async def serve(listener):
    server = await asyncio.start_server(lambda _, writer: writer.write(b"hello"), sock=listener, ssl=context)
    await server.serve_forever()

def ask(address, name):
    own = ssl.create_default_context(cafile="known.crt")
    if name:
        own.load_cert_chain(f"{name}.crt", f"{name}.key")
    try:
        with own.wrap_socket(socket.create_connection(address), server_hostname="localhost") as connection:
            return connection.recv(5)
    except ssl.SSLError as error:
        return error.reason

for title, run, refusals in (
    ("blocking", blocking, ["TLSV13_ALERT_CERTIFICATE_REQUIRED", "TLSV1_ALERT_UNKNOWN_CA"]),
    ("asyncio", lambda listener: asyncio.run(serve(listener)), [b"", b""]),
    ("uvloop", lambda listener: uvloop.run(serve(listener)), [b"", b""]),
):
    listener = socket.create_server(("127.0.0.1", 0))
    address = listener.getsockname()
    threading.Thread(target=run, args=(listener,), daemon=True).start()
    seen = [ask(address, name) for name in ("", "stranger", "known")]
    print(f"{title}: with no certificate, a stranger's and a known one: {seen}")
    assert seen == [*refusals, b"hello"]
assert not log.getvalue(), log.getvalue()
END
