#!/usr/bin/env bash
# kustomize 5.8.1: a literal of a ConfigMap or Secret that begins and ends with a quote loses both, also when they belong to
# different words.
#
# `ORIGINS="a","b"` arrives as `a","b`, and `FONT='Fira Sans', 'Arial'` likewise. Nothing fails until a program reads the value. The
# same line in a file under `envs` stays whole, and so it does with `kubectl create configmap --from-literal`. Put such values into
# a file, or one more pair of quotes around them.
#
# Seen: the same three lines, as literals and from a file, then the first one with more quotes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tool" -c conda-forge kustomize=5.8.1 >/dev/null 2>&1
cat > values.env <<'ENV'
ORIGINS="a.example","b.example"
FONT='Fira Sans', 'Arial'
SAY=he said "yes"
ENV
cat > kustomization.yaml <<'YAML'
generatorOptions: {disableNameSuffixHash: true}
configMapGenerator:
- name: literals
  literals:
  - ORIGINS="a.example","b.example"
  - FONT='Fira Sans', 'Arial'
  - SAY=he said "yes"
- name: file
  envs: [values.env]
- name: quoted
  literals:
  - ORIGINS=""a.example","b.example""
YAML
seen=$(tool/bin/kustomize build -o result.yaml && grep -E '^  [A-Zn]' result.yaml)
echo "$seen"
[[ $seen == "  FONT: '''Fira Sans'', ''Arial'''
  ORIGINS: '\"a.example\",\"b.example\"'
  SAY: he said \"yes\"
  name: file
  FONT: Fira Sans', 'Arial
  ORIGINS: a.example\",\"b.example
  SAY: he said \"yes\"
  name: literals
  ORIGINS: '\"a.example\",\"b.example\"'
  name: quoted" ]]
