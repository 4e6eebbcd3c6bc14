#!/usr/bin/env bash
# mypyc (mypy 2.4.1): an exception that passes a `finally` with an `await` in it is never forgotten.
#
# After a compiled coroutine has raised through such a `finally`, sys.exc_info() still names the exception although the
# caller caught it. Each later exception gets it as its context, and so keeps it, its traceback and all local variables of
# its frames: a service that retries something leaks until it is restarted. The same source is right when interpreted.
# `async with` does the same work without the leak.
#
# Seen: of 1000 exceptions that were caught, the interpreted module leaves 0, the compiled one 1000.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install -q mypy==2.4.1 setuptools==80.9.0 2>/dev/null
cd "$folder"
cat > steps.py <<'PY'
import asyncio


async def step() -> None:
    try:
        await asyncio.sleep(0)
        raise ValueError("expected")
    finally:
        await asyncio.sleep(0)
PY
cat > count.py <<'PY'
import asyncio
import gc

import steps


async def main():
    for _ in range(1000):
        try:
            await steps.step()
        except ValueError:
            pass
    gc.collect()
    print(sum(isinstance(thing, ValueError) for thing in gc.get_objects()))


asyncio.run(main())
PY
interpreted=$(venv/bin/python count.py)
venv/bin/mypyc steps.py > build.log 2>&1 || { cat build.log; exit 1; }
compiled=$(venv/bin/python count.py)
echo "exceptions still alive: interpreted $interpreted, compiled $compiled"
[[ $interpreted -eq 0 && $compiled -ge 999 ]]
