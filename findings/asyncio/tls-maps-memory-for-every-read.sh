#!/usr/bin/env bash
# asyncio and uvloop 0.23.0 ask the system for 256 KB of memory, and give it back, for each 16 KB that they receive by TLS.
#
# Both read with SSLObject.read(262144). Python makes bytes of that size, and shortens them to what came: a record has at
# most 16 KB. glibc maps blocks from 128 KB on (M_MMAP_THRESHOLD). It would raise this limit when it frees such a block, but
# this one is small by then, so every read maps, touches and unmaps new pages. It takes three times the CPU: 0.6 instead of
# 0.2 s for 256 MB. MALLOC_MMAP_THRESHOLD_=1048576 and MALLOC_TRIM_THRESHOLD_=8388608 in the environment mend it, as does a
# BufferedProtocol.
#
# Seen: 4 to 6 new pages for each record; with these variables, fewer than one. Needs Python, glibc and openssl.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/env"
"$folder/env/bin/pip" install -q uvloop==0.23.0
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 1 -subj /CN=localhost -addext subjectAltName=DNS:localhost \
  -keyout "$folder/key" -out "$folder/certificate" 2>/dev/null
cat >"$folder/receive.py" <<'END'
import asyncio, resource, socket, ssl, subprocess, sys
import uvloop

MEGABYTES = 64
SEND = """
import socket, ssl, sys
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("certificate", "key")
listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
with context.wrap_socket(listener.accept()[0], server_side=True) as client:
    for _ in range(int(sys.argv[1])):
        client.sendall(bytes(1 << 20))
    client.recv(1)
"""

class Receiver(asyncio.Protocol):
    def __init__(self):
        self.left, self.done = MEGABYTES << 20, asyncio.get_running_loop().create_future()

    def data_received(self, data):
        self.left -= len(data)
        if not self.left:
            self.done.set_result(None)

async def main():
    sender = subprocess.Popen([sys.executable, "-c", SEND, str(MEGABYTES)], stdout=subprocess.PIPE, text=True)
    port = int(sender.stdout.readline())
    context = ssl.create_default_context(cafile="certificate")
    loop = asyncio.get_running_loop()
    before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    _, receiver = await loop.create_connection(Receiver, "127.0.0.1", port, ssl=context, server_hostname="localhost")
    await receiver.done
    pages = resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before
    sender.kill()
    print(pages // (MEGABYTES * 64))

(uvloop if sys.argv[1] == "uvloop" else asyncio).run(main())
END
cd "$folder"
for loop in asyncio uvloop; do
  usual=$(env/bin/python receive.py $loop)
  tuned=$(MALLOC_MMAP_THRESHOLD_=1048576 MALLOC_TRIM_THRESHOLD_=8388608 env/bin/python receive.py $loop)
  echo "$loop: $usual new pages for each record; with other limits $tuned"
  [[ $usual -ge 3 && $tuned -lt 1 ]]
done
