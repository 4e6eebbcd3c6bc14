#!/usr/bin/env bash
# uvloop 0.23.0 listens on a unix socket with an abstract name, but cannot connect to one, not even to its own.
#
# asyncio does both, so code passes its tests on the standard loop and fails in the service. The error is an OSError, as for a
# peer that is down: who tolerates those never notices. A socket that is connected first, and given as `sock=`, works.
#
# Seen: asyncio ['hello', 'hello']; uvloop ['EINVAL', 'hello'].
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install -q uvloop==0.23.0
"$folder/venv/bin/python" - <<'PY'
import asyncio
import errno
import socket
import uuid

import uvloop


def greet(reader, writer):
    writer.write(b"hello")
    writer.close()


async def heard(**way):
    try:
        reader, writer = await asyncio.open_unix_connection(**way)
    except OSError as error:
        return errno.errorcode[error.errno]
    text = await reader.read()
    writer.close()
    return text.decode()


async def both_ways():
    name = f"\0{uuid.uuid4()}"
    async with await asyncio.start_unix_server(greet, name):
        plain = socket.socket(socket.AF_UNIX)
        plain.connect(name)
        return [await heard(path=name), await heard(sock=plain)]


seen = f"asyncio {asyncio.run(both_ways())}; uvloop {uvloop.run(both_ways())}"
print(seen)
assert seen == "asyncio ['hello', 'hello']; uvloop ['EINVAL', 'hello']"
PY
