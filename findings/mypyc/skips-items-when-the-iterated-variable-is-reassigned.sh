#!/usr/bin/env bash
# mypyc (mypy 2.4.1): a compiled `for` loop skips items if its body assigns a new list to the variable that it walks.
#
# Python looks at what stands after `in` once. That is why building a new list is the safe way to drop items during a loop.
# The compiled loop reads the variable again in each round, and goes on at the next position of the new list. The same happens
# to `range(missing)` if the body counts `missing` down. There is no warning, and tests that run the sources pass. It hurts those
# who compile a controller or a scheduler. A loop over a copy, `for pod in pods.copy()`, is right.
#
# Seen: the sources evict the pods a, b, c and d, and start 6 of 6 replicas. Compiled, they evict a and c, and start 3.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q mypy==2.4.1 setuptools==80.9.0 2>/dev/null
cat > loops.py <<'PY'
def drain(pods: list[str]) -> list[str]:
    evicted = []
    for pod in pods:
        evicted.append(pod)
        pods = [other for other in pods if other != pod]
    return evicted


def drain_copy(pods: list[str]) -> list[str]:
    evicted = []
    for pod in pods.copy():
        evicted.append(pod)
        pods = [other for other in pods if other != pod]
    return evicted


def scale_up(missing: int) -> int:
    started = 0
    for _ in range(missing):
        started += 1
        missing -= 1
    return started
PY
show() {
    venv/bin/python - <<'PY'
from loops import drain, drain_copy, scale_up

pods = ["a", "b", "c", "d"]
print("evicted", *drain(pods), "| from a copy", *drain_copy(pods), "| started", scale_up(6))
PY
}
sources=$(show)
venv/bin/mypyc loops.py >/dev/null
compiled=$(show)
echo "sources:  $sources"
echo "compiled: $compiled"
[[ $sources == "evicted a b c d | from a copy a b c d | started 6" ]]
[[ $compiled == "evicted a c | from a copy a b c d | started 3" ]]
