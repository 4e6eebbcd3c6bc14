#!/usr/bin/env bash
# ruff 0.17.8 format changes the value of strings: it joins "\0" "60" to "\060", which is "0".
#
# The formatter joins neighbouring strings that fit into one line. If one ends in an octal escape of fewer than three
# digits and the next begins with a digit from 0 to 7, that digit becomes part of the escape. People write two strings
# there to keep them apart. Protocols and terminals use such bytes, "\0" and "\33" most of all, and a formatter promises
# to change no value, so that nobody reads its changes for that. Its linter's rule ISC001 pads the escape since 2024.
#
# Seen: the bytes "sleep", 0, "60", 0 become "sleep0", 0.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q ruff==0.17.8 2>/dev/null
cat > arguments.py <<'PY'
print(b"sleep\0" b"60\0")
PY
before=$(python3 arguments.py)
venv/bin/ruff format -q --isolated arguments.py
after=$(python3 arguments.py)
echo "before: $before"
echo "after:  $after"
[[ $before == "b'sleep\\x0060\\x00'" && $after == "b'sleep0\\x00'" ]]
