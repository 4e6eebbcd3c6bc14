#!/usr/bin/env bash
# Ansible's kubernetes.core 6.6.0: with `append_hash`, a Secret with `stringData` keeps its name when its password changes.
#
# The option appends a hash of the content to the name, so that a new password makes a new Secret, Deployments that name it start
# new pods, and the old ones can go on with the old. But the hash only covers `data`, and neither `stringData`, the form in which people
# write Secrets, nor `binaryData` of a ConfigMap, where kubectl puts key stores. So the playbook changes the old object in place: no
# pod starts, and each takes the new password whenever it happens to restart. Write `data`, with the filter b64encode.
#
# Seen: the names for two passwords as stringData, as data, and for two files as binaryData, by the filter for these names.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile ansible-core==2.19.15 2>/dev/null
venv/bin/pip download -q --no-deps --only-binary=:all: --python-version 3.13 ansible==15.0.0 2>/dev/null
venv/bin/python - <<'PY'
import pathlib
import zipfile

wheel = zipfile.ZipFile(next(pathlib.Path().glob("ansible-*.whl")))
wheel.extractall(members=[name for name in wheel.namelist() if name.startswith("ansible_collections/kubernetes/core/")])
PY
cat > names.yaml <<'YAML'
- hosts: localhost
  gather_facts: false
  tasks:
    - debug: {msg: "{{ item | kubernetes.core.k8s_config_resource_name }}"}
      loop:
        - {apiVersion: v1, kind: Secret, metadata: {name: text}, stringData: {password: old}}
        - {apiVersion: v1, kind: Secret, metadata: {name: text}, stringData: {password: new}}
        - {apiVersion: v1, kind: Secret, metadata: {name: data}, data: {password: b2xk}}
        - {apiVersion: v1, kind: Secret, metadata: {name: data}, data: {password: bmV3}}
        - {apiVersion: v1, kind: ConfigMap, metadata: {name: binary}, binaryData: {trust.jks: b2xk}}
        - {apiVersion: v1, kind: ConfigMap, metadata: {name: binary}, binaryData: {trust.jks: bmV3}}
YAML
export HOME=$folder ANSIBLE_COLLECTIONS_PATH=$folder
seen=$(venv/bin/ansible-playbook names.yaml 2>/dev/null | sed -n 's/.*"msg": "\(.*\)".*/\1/p')
echo "$seen"
[[ $(uniq -c <<<"$seen" | awk '{print $1, substr($2, 1, 4)}' | xargs) == "2 text 1 data 1 data 2 bina" ]]
