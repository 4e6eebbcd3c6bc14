#!/usr/bin/env bash
# Python 3.14 of conda-forge has neither os.memfd_create nor os.pidfd_open nor os.copy_file_range, on any Linux.
#
# Python's documentation says "Linux 3.17 or newer with glibc 2.27 or newer", and so on. conda-forge builds for the C library
# of CentOS 7, and what that one lacks is left out, whatever the machine has. A package that is tested with the Python of
# a distribution then ends with an AttributeError for everybody who uses conda. asyncio, too,
# quietly does without: it starts one thread for each child process. Ask with hasattr, and call the C library by ctypes.
#
# Seen: the three names in the Python that runs this machine and in that of conda-forge, and the threads for 20 children.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
micromamba create -q -y -r "$folder/root" -p "$folder/conda" -c conda-forge python=3.14.8 >/dev/null
cat >"$folder/look.py" <<'PY'
import asyncio
import os
import threading


async def children() -> int:
    started = [await asyncio.create_subprocess_exec("sleep", "1") for _ in range(20)]
    threads = threading.active_count()
    for child in started:
        await child.wait()
    return threads


print(*(hasattr(os, name) for name in ("memfd_create", "pidfd_open", "copy_file_range")), asyncio.run(children()))
PY
python3 -c 'import os; print("here:", *(hasattr(os, n) for n in ("memfd_create", "pidfd_open", "copy_file_range")))'
seen=$("$folder/conda/bin/python" "$folder/look.py")
echo "conda-forge: $seen"
[[ $seen == "False False False 21" ]]
