#!/usr/bin/env bash
# mypy 2.4.1 accepts `dataclasses.replace` and `asdict` for a Struct of msgspec 0.22.0, although both always raise TypeError.
#
# Struct is marked with `dataclass_transform` (PEP 681), so mypy takes it for a dataclass. It even checks the names of the fields
# in the call, which makes the call look understood. It hurts those who turn dataclasses into Structs for speed and leave it to
# `mypy --strict` to find the callers: the mistake shows only when the line runs. `msgspec.structs` has functions of these names.
#
# Seen: mypy finds no issue, and reports a misspelt field of the same call; Python raises TypeError for both functions.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q mypy==2.4.1 msgspec==0.22.0 2>/dev/null
cat > options.py <<'PY'
import dataclasses

import msgspec


class Options(msgspec.Struct, frozen=True):
    grace: int = 30


try:
    dataclasses.replace(Options(), grace=0)
except TypeError as error:
    print("TypeError:", error)
try:
    dataclasses.asdict(Options())
except TypeError as error:
    print("TypeError:", error)
PY
sed 's/grace=0/grase=0/' options.py > misspelt.py
checked=$(venv/bin/mypy --strict options.py)
misspelt=$(! venv/bin/mypy --strict misspelt.py)
ran=$(venv/bin/python options.py)
printf '%s\n' "$checked" "$misspelt" "$ran"
[[ $checked == Success* && $misspelt == *'Unexpected keyword argument "grase"'* && $(grep -c TypeError <<<"$ran") == 2 ]]
