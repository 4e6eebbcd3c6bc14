#!/usr/bin/env bash
# With asyncio and uvloop 0.23.0, an idle TLS connection keeps as much memory as the largest piece that it ever wrote.
#
# Both encrypt all of a write() into an ssl.MemoryBIO before they take it out. OpenSSL enlarges that buffer and never
# shrinks it. get_write_buffer_size() says 0, tracemalloc sees nothing, and malloc_trim returns nothing. So a server whose
# clients fetch one large state and then wait for news (watches, WebSockets, keep-alive) keeps a copy for each of them.
# It helps to write small pieces, to wait after each, and to set a low limit for the write buffer.
#
# Seen, with Python 3.11 and OpenSSL 3.0: 20 idle connections that have each sent 8 MB keep 8 MB each; in pieces, less than 1.
# Needs Python, glibc and openssl.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv env
env/bin/pip install -q uvloop==0.23.0
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 1 -subj /CN=localhost -addext subjectAltName=DNS:localhost \
  -keyout key -out certificate 2>/dev/null
cat >serve.py <<'END'
import asyncio, ctypes, os, socket, ssl, sys
import uvloop

CLIENTS, SIZE, PIECE = 20, 8 << 20, int(sys.argv[2])
writers = []

def resident():
    ctypes.CDLL(None).malloc_trim(0)
    return int(open("/proc/self/statm").read().split()[1]) * os.sysconf("SC_PAGESIZE")

async def answer(reader, writer):
    writers.append(writer)
    writer.transport.set_write_buffer_limits(65536)
    for _ in range(SIZE // PIECE):
        writer.write(bytes(PIECE))
        await writer.drain()

def fetch(address):
    context, left = ssl.create_default_context(cafile="certificate"), SIZE
    client = context.wrap_socket(socket.create_connection(address, 30), server_hostname="localhost")
    while left:
        left -= len(client.recv(16384))
    return client

async def main():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("certificate", "key")
    server = await asyncio.start_server(answer, "127.0.0.1", 0, ssl=context)
    before = resident()
    clients = [await asyncio.to_thread(fetch, server.sockets[0].getsockname()) for _ in range(CLIENTS)]
    assert not any(one.transport.get_write_buffer_size() for one in writers)
    print((resident() - before) // len(clients) >> 20)

(uvloop if sys.argv[1] == "uvloop" else asyncio).run(main())
END
for loop in asyncio uvloop; do
  whole=$(env/bin/python serve.py $loop 8388608)
  pieces=$(env/bin/python serve.py $loop 16384)
  echo "$loop: an idle connection keeps $whole MB; after small pieces $pieces MB"
  [[ $whole -ge 7 && $pieces -lt 1 ]]
done
