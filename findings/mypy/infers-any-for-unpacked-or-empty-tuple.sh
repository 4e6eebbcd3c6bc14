#!/usr/bin/env bash
# mypy 2.4.1 --strict checks nothing on the elements of [*(items or ()), *more].
#
# `items or ()` is the usual way to read a list that may be None. Alone, mypy knows its elements: `for one in items or ()`
# is checked. Unpacked into a list or a tuple it becomes list[Any], without a word from --strict: a misspelt attribute of
# the elements passes. `items or []` keeps the type.
#
# Seen: the same misspelt attribute is reported in the first and the last of three loops, and not in the one between.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install -q mypy==2.4.1
cat > "$folder/three.py" <<'PY'
class Port:
    number = 80


def show(items: list[Port] | None, more: list[Port]) -> None:
    for port in items or ():
        print(port.nubmer)
    for port in [*(items or ()), *more]:
        print(port.nubmer)
    for port in [*(items or []), *more]:
        print(port.nubmer)
PY
cd "$folder"
found=$(venv/bin/mypy --strict --no-incremental three.py || true)
lines=$(sed -n "s/^three.py:\([0-9]*\): error: .*has no attribute.*/\1/p" <<< "$found" | xargs)
echo "lines with a reported error: $lines (the misspelt attribute is in lines 7, 9 and 11)"
test "$lines" = "7 11"
