#!/usr/bin/env bash
# orjson 3.13.0: 600 bytes of JSON that dumps() returns occupy 8 KB for as long as they are kept.
#
# The result is cut to its length, but its memory is not: the buffer in which it was written stays, 4 KB at least and up to
# thirteen times the text. sys.getsizeof() does not tell. Whoever caches results, or uses them as keys, pays for the
# buffers; until 3.11 they had 1 KB at least. bytes(memoryview(result)) is a copy without the buffer.
#
# Seen: 10,000 results of 608 bytes take 81 MB, their copies 6 MB.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q orjson==3.13.0 2>/dev/null
seen=$(venv/bin/python - <<'PY'
import sys
import tracemalloc

import orjson


def megabytes(make):
    tracemalloc.start()
    kept = [make({"a": "x" * 600}) for _ in range(10_000)]
    taken = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    return taken // 1_000_000, sys.getsizeof(kept[0])


print("results", *megabytes(orjson.dumps))
print("copies", *megabytes(lambda value: bytes(memoryview(orjson.dumps(value)))))
PY
)
echo "$seen (MB for 10,000, and bytes of one as sys.getsizeof tells)"
[[ $seen == "results 81 641"$'\n'"copies 6 641" ]]
