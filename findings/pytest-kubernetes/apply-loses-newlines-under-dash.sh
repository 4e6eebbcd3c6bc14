#!/usr/bin/env bash
# pytest-kubernetes 0.9.0 on Debian and Ubuntu: apply() makes one line of a configuration file with tabs.
#
# It passes a dictionary to kubectl by the shell's `echo`. PyYAML writes a text with tabs as "a\tb\n", and dash, which is /bin/sh
# there, turns \n into a real line break; in YAML that is a space. So the ConfigMap exists, the program in the pod reads
# half a configuration, and the same test is right on Fedora, where sh is bash and its echo leaves \n alone. Write the manifest
# to a file, and pass its path.
#
# Seen: the text in the test, and the one that kubectl gets; a small program takes kubectl's place. Needs Debian or Ubuntu.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q pytest-kubernetes==0.9.0 2>/dev/null
mkdir bin
printf '#!/bin/sh\ncat > applied.yaml\n' > bin/kubectl
chmod +x bin/kubectl
cat > apply.py <<'PY'
import yaml
from pytest_kubernetes.providers import select_provider_manager

cluster = select_provider_manager("external")("test", kubeconfig="/dev/null")
text = "level\tinfo\nport\t80\n"
cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "shop"}, "data": {"shop.conf": text}})
print("in the test:   ", repr(text))
with open("applied.yaml") as file:
    print("in the cluster:", repr(yaml.safe_load(file)["data"]["shop.conf"]))
PY
seen=$(PATH=$folder/bin:$PATH venv/bin/python apply.py)
echo "$seen"
[[ $seen == *"'level\\tinfo\\nport\\t80\\n'"*"'level\\tinfo port\\t80 '" ]]
