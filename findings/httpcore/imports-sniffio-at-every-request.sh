#!/usr/bin/env bash
# httpx 0.28.1 looks for a package that is not there four times in each request, in every folder of sys.path.
#
# httpcore 1.0.9 asks sniffio which event loop runs, by `import sniffio` inside the function that every request calls
# several times. anyio brought sniffio along until 4.11; from 4.12 on it does not, and neither httpx nor httpcore asks for
# it. Python remembers modules that it found, not those it missed, so it searches all folders each time. That takes a tenth
# to a half of a small request's CPU, depending on the folders. `pip install sniffio` mends it.
#
# Seen: 1000 requests to a server in the same process looked for sniffio 4005 times; with sniffio installed, once.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install -q httpx==0.28.1 httpcore==1.0.9 anyio==4.12.1
cat > "$folder/count.py" <<'PY'
import asyncio
import sys

import httpx


class Counting:
    """A finder that finds nothing and counts who is looked for."""

    looked = 0

    def find_spec(self, name, path=None, target=None):
        self.looked += name == "sniffio"


async def answer(reader, writer):
    while await reader.readline():
        while (await reader.readline()).strip():
            pass
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")


async def main():
    server = await asyncio.start_server(answer, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    counting = Counting()
    sys.meta_path.insert(0, counting)
    async with httpx.AsyncClient(trust_env=False) as client:
        for _ in range(1000):
            await client.get(f"http://127.0.0.1:{port}/")
    print(counting.looked)


asyncio.run(main())
PY
without=$("$folder/venv/bin/python" "$folder/count.py")
"$folder/venv/bin/pip" install -q sniffio==1.3.1
with=$("$folder/venv/bin/python" "$folder/count.py")
echo "looked for sniffio in 1000 requests: $without times without it, $with times with it"
[[ $without -ge 1000 && $with -le 1 ]]
