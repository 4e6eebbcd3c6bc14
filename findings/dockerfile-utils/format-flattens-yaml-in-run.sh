#!/usr/bin/env bash
# dockerfile-utils 0.16.3: formatting a Dockerfile moves `host` out of `database` in a configuration that `RUN printf` writes.
#
# The formatter, also behind "Format Document" in VS Code, gives each continued line the same indentation, even inside a quoted text.
# Docker keeps the spaces there, so the image gets another file: in YAML, all levels below the first become one, which is still
# valid, and the shop looks for its database elsewhere. Nobody expects that from a commit that says "format". Here-documents are
# left alone, and so are all continued lines with the setting `ignoreMultilineInstructions`.
#
# Seen: the file that the instruction writes before and after. Lines are joined as Docker does. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund dockerfile-utils@0.16.3 >/dev/null
cat > Dockerfile <<'DOCKER'
FROM debian:13
RUN printf 'shop:\n\
  database:\n\
    host: db\n'
DOCKER
run() { sh -c "$(sed -z 's/\\\n//g' | sed -n 's/^RUN //p')"; }
before=$(run <Dockerfile)
after=$(node_modules/.bin/dockerfile-utils format --spaces 4 Dockerfile | run)
printf '%s\n' "$before" "" "$after"
[[ $before == $'shop:\n  database:\n    host: db' && $after == $'shop:\n    database:\n    host: db' ]]
