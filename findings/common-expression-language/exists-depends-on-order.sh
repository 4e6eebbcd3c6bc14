#!/usr/bin/env bash
# common-expression-language 0.10.0: `exists` fails at the first item that lacks a field, even if a later item matches.
#
# CEL defines exists and all by || and &&, which return their result if either side decides it, whatever fails on the
# other side. So the rule below is true for both lists; Kubernetes and the other implementations say so. Here it depends on
# the order of the items, and a policy that passed its tests refuses the same object written in another order.
#
# Seen: true when the port comes first; KeyError when it comes second.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q common-expression-language==0.10.0 cel-python==0.5.0 2>/dev/null
cat > orders.py <<'PY'
import cel
import celpy

environment = celpy.Environment()
for items in ('[{"port": 80}, {"name": "a"}]', '[{"name": "a"}, {"port": 80}]'):
    rule = f"{items}.exists(item, item.port == 80)"
    try:
        found = cel.evaluate(rule)
    except Exception as error:
        found = type(error).__name__
    print(found, bool(environment.program(environment.compile(rule)).evaluate({})))
PY
seen=$(venv/bin/python orders.py)
echo "common-expression-language, cel-python:"
echo "$seen"
[[ $seen == "True True"$'\n'"KeyError True" ]]
