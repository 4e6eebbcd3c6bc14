#!/usr/bin/env bash
# hera 7.1.0 (Argo Workflows in Python): a script's argument of type str arrives as a number if it looks like one.
#
# The code that hera puts before the function reads each parameter as JSON, whatever the type hint says. So `deploy("1.10")` rolls
# out version 1.1, the commit 12e4567 becomes infinity, and "null" or "true" are no texts. In a local call of the same function
# all is right. Take `@script(constructor="runner")`, which heeds the hints but needs hera in the image, or send such values with a
# letter in front.
#
# Seen: what the function prints for four arguments, run as Argo runs it: the workflow's source with the parameter put in.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q hera==7.1.0 2>/dev/null
cat > flow.py <<'PY'
import subprocess
import sys

from hera.workflows import Steps, Workflow, script


@script()
def deploy(version: str):
    print(type(version).__name__, version)


with Workflow(generate_name="deploy-", entrypoint="all") as workflow:
    with Steps(name="all"):
        deploy(arguments={"version": "1.10"})
template = next(one for one in workflow.to_dict()["spec"]["templates"] if one["name"] == "deploy")
for value in ("v1.10", "1.10", "12e4567", "null"):
    source = template["script"]["source"].replace("{{inputs.parameters.version}}", value)
    print(value, "->", subprocess.run([sys.executable, "-c", source], check=True, capture_output=True, text=True).stdout, end="")
PY
seen=$(venv/bin/python flow.py)
echo "$seen"
[[ $seen == "v1.10 -> str v1.10
1.10 -> float 1.1
12e4567 -> float inf
null -> NoneType None" ]]
