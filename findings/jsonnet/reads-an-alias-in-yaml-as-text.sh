#!/usr/bin/env bash
# jsonnet 0.22.0 (PyPI): std.parseYaml gives the text "*small" for `limits: *small`, and a tilde for `runtime: ~`.
#
# Jsonnet has two implementations by the same people, with the same version. The one in Go reads aliases, merges and the short null as
# YAML has them. The one in C++, which PyPI's `jsonnet` and most distributions bring, hands them over as text. So a program that
# reads a file with anchors deploys an asterisk where the limits should be, depending on whose `jsonnet` a machine has. Take
# `gojsonnet`, whose functions have the same names, or resolve the aliases before.
#
# Seen: what both make of a file.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q jsonnet==0.22.0 gojsonnet==0.22.0 2>/dev/null
cat > pods.yaml <<'YAML'
small: &small {cpu: 100m}
web:
  limits: *small
  requests: {<<: *small, memory: 1Gi}
  runtime: ~
YAML
seen=$(for package in _jsonnet _gojsonnet; do
    venv/bin/python -c "
import json, $package
pods = $package.evaluate_snippet('pods', 'std.parseYaml(importstr \"pods.yaml\")')
print('$package:', json.dumps(json.loads(pods)['web']))"
done)
echo "$seen"
[[ $seen == '_jsonnet: {"limits": "*small", "requests": {"<<": "*small", "memory": "1Gi"}, "runtime": "~"}
_gojsonnet: {"limits": {"cpu": "100m"}, "requests": {"cpu": "100m", "memory": "1Gi"}, "runtime": null}' ]]
