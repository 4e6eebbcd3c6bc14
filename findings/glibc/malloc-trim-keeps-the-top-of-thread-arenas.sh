#!/usr/bin/env bash
# malloc_trim(0) of glibc 2.36 returns nothing of what a thread has freed, if the program once freed a large block.
#
# The manual says that it "frees memory in all arenas and in all chunks with whole free pages". But the free end of an
# arena is in no list of chunks, and malloc_trim shortens only the main arena. free() would shorten the others when their
# end is larger than M_TRIM_THRESHOLD; glibc raises that by itself, up to 64 MB, when a large block is freed. So a service
# keeps the peak of each of its threads for ever. mallopt(M_ARENA_MAX, 1) or MALLOC_ARENA_MAX=1 mends it.
#
# Seen: a thread makes and frees 45 MB; after malloc_trim(0) the process is still 45 MB larger. Needs Python and glibc.
set -euo pipefail
program='
import ctypes, threading

def megabytes():
    with open("/proc/self/statm") as file:
        return int(file.read().split()[1]) * 4096 // 1_000_000

def work():
    blocks = [bytes([1]) * 3000 for _ in range(15_000)]

large = bytes([1]) * 30_000_000
del large
before = megabytes()
thread = threading.Thread(target=work)
thread.start()
thread.join()
ctypes.CDLL(None).malloc_trim(0)
print(megabytes() - before)
'
usual=$(python3 -c "$program")
one=$(MALLOC_ARENA_MAX=1 python3 -c "$program")
echo "left after malloc_trim(0): $usual MB; with MALLOC_ARENA_MAX=1: $one MB"
[[ $usual -ge 40 && $one -le 5 ]]
