#!/usr/bin/env bash
# httpx 0.28.1 ends a compressed answer after the first member of its gzip data, without an error.
#
# Gzip data may be several members in a row (RFC 1952, 2.2); together they are one text, as gzip, curl, Go and urllib3 read
# them. Servers that compress as they stream send a member for each piece: Kubernetes 1.37 does so for the events of a watch
# that begins with a list, if the client accepts gzip, and httpx says so by default. Who reads such an answer with httpx gets
# the first event and then the end of a stream that still goes on.
#
# Seen: what is left of three lines, read whole and line by line. Needs Python.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q httpx==0.28.1 urllib3==2.5.0 2>/dev/null
cat > read.py <<'PY'
import gzip
import io

import httpx
import urllib3

data = b"".join(gzip.compress(line) for line in (b"one\n", b"two\n", b"three\n"))
headers = {"content-encoding": "gzip"}
print("gzip   ", gzip.decompress(data).split())
print("urllib3", urllib3.HTTPResponse(io.BytesIO(data), headers).data.split())
print("httpx  ", httpx.Response(200, headers=headers, content=data).content.split())
print("lines  ", list(httpx.Response(200, headers=headers, stream=httpx.ByteStream(data)).iter_lines()))
PY
seen=$(venv/bin/python read.py)
echo "$seen"
[[ $seen == "gzip    [b'one', b'two', b'three']
urllib3 [b'one', b'two', b'three']
httpx   [b'one']
lines   ['one']" ]]
