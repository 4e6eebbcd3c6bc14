#!/usr/bin/env bash
# uvloop 0.23.0 takes several times as long as asyncio to start a program, and the longer the more memory the service has.
#
# Python's own subprocess module calls vfork(), so parent and child share their memory until the program begins. libuv calls
# fork(): the kernel copies the page tables, and then each page that the parent writes to. The event loop stands still
# meanwhile. `subprocess.Popen` and a pidfd in the event loop avoid it.
#
# Seen: with 200 MB of memory, one program after the other took 32 ms each with uvloop, and 8 ms with asyncio. The CPU of a service
# of 36 MB was 3.0 ms with uvloop, and 0.3 ms with the way around it.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install -q uvloop==0.23.0
cat > "$folder/start.py" <<'PY'
import asyncio
import time

import uvloop

ballast = bytearray(b"x" * 200_000_000)


async def start():
    began = time.perf_counter()
    for _ in range(100):
        await (await asyncio.create_subprocess_exec("true")).wait()
    return (time.perf_counter() - began) * 10


theirs, ours = uvloop.run(start()), asyncio.run(start())
print(f"milliseconds to run `true`: {theirs:.1f} with uvloop, {ours:.1f} with asyncio")
raise SystemExit(theirs < 3 * ours)
PY
"$folder/venv/bin/python" "$folder/start.py"
