#!/usr/bin/env bash
# dclint 3.1.0: `dclint --fix` deletes `models` from a Compose file, and the first line anywhere that begins with "version:".
#
# It fixes style: `version` at the top is out of date, and the keys at the top get an order. But each line with "version:" counts, so an
# argument of the build or a label of a service goes, also if the file has no `version` at the top; and only keys that it knows get a
# place in the order, not `models`, which Compose has had since 2025. The services still start, with another version inside.
# Switch off the rules no-version-field and top-level-properties-order, or look at the difference before you commit.
#
# Seen: what `dclint --fix` takes out of a valid file. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund --ignore-scripts --maxsockets 4 dclint@3.1.0 >/dev/null
cat > compose.yaml <<'TEXT'
name: shop
services:
  web:
    build:
      context: .
      args:
        version: 1.4.2
    models:
      - chat
models:
  chat:
    model: ai/smollm2
TEXT
cp compose.yaml before.yaml
node_modules/.bin/dclint --fix compose.yaml >/dev/null 2>&1 || true
seen=$(diff before.yaml compose.yaml || true)
echo "$seen"
[[ $seen == *"version: 1.4.2"*"< models:"*"model: ai/smollm2" ]]
