#!/usr/bin/env bash
# mypyc (mypy 2.4.1): in a compiled `match`, `case {"type": "Ready"} as condition` binds "Ready" and not the dictionary.
#
# `as` names all that the pattern before it has matched. If that is a mapping or a sequence with a literal in it, the compiled
# code gives the name to the literal's value. The right case is chosen, and for parsed JSON, whose type is Any, neither the
# compiler nor the running code complains. It hurts those who take API objects or commands apart with `match` and compile that
# for speed. A guard, `case condition if condition["type"] == "Ready"`, is right.
#
# Seen: the sources return {'type': 'Ready', 'status': 'False'} and ['sh', '-c', 'date']. Compiled, they return Ready and sh.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q mypy==2.4.1 setuptools==80.9.0 2>/dev/null
cat > patterns.py <<'PY'
from typing import Any


def readiness(conditions: Any) -> Any:
    for each in conditions:
        match each:
            case {"type": "Ready"} as condition:
                return condition


def readiness_by_guard(conditions: Any) -> Any:
    for each in conditions:
        match each:
            case condition if condition["type"] == "Ready":
                return condition


def shell_command(container: Any) -> Any:
    match container["command"]:
        case ["sh", *_] as command:
            return command
PY
show() {
    venv/bin/python - <<'PY'
from patterns import readiness, readiness_by_guard, shell_command

conditions = [{"type": "Initialized", "status": "True"}, {"type": "Ready", "status": "False"}]
assert readiness_by_guard(conditions) == conditions[1]
print(readiness(conditions), shell_command({"command": ["sh", "-c", "date"]}))
PY
}
sources=$(show)
venv/bin/mypyc patterns.py >/dev/null
compiled=$(show)
echo "sources:  $sources"
echo "compiled: $compiled"
[[ $sources == "{'type': 'Ready', 'status': 'False'} ['sh', '-c', 'date']" ]]
[[ $compiled == "Ready sh" ]]
