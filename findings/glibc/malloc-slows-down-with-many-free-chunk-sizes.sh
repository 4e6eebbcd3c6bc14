#!/usr/bin/env bash
# malloc of glibc 2.36 takes several times as long for a few KB once the heap has holes of many different sizes.
#
# Free blocks above 1 KB are kept in lists that are sorted by size, and each call walks one, with a cache miss at each step. So
# it matters more how many sizes the holes have than how many there are. It hurts servers that cache documents and replace them
# for hours, since every buffer for TLS or JSON pays. A benchmark on a fresh heap shows nothing of it.
#
# Seen, for two buffers of 1 to 20 KB: 0.5 to 0.9 µs beside 400 MB that are all in use, 1.3 to 1.9 µs with 20,000 holes of one size,
# and 4.4 to 5.6 µs with 20,000 holes of many sizes. Needs Python and glibc.
set -euo pipefail
program='
import random, sys, time

random.seed(1)
sizes = [random.randrange(2100, 20_000) for _ in range(20_000)]
kept = [bytes([1]) * (10_000 if sys.argv[1] == "equal" else random.randrange(1100, 20_000)) for _ in range(40_000)]
if sys.argv[1] != "none":
    del kept[::2]

def nanoseconds():
    began = time.process_time_ns()
    for size in sizes:
        one, other = bytes(size), bytes(size // 2)
        del one, other
    return (time.process_time_ns() - began) // len(sizes)

print(min(nanoseconds() for _ in range(9)))
'
none=$(python3 -c "$program" none)
equal=$(python3 -c "$program" equal)
many=$(python3 -c "$program" many)
echo "two buffers take $none ns without holes, $equal ns among holes of one size, $many ns among holes of many sizes"
((many > 2 * none && many > 2 * equal))
