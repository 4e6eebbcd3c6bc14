#!/usr/bin/env bash
# Makes the files in apiserver/dashboard/page/libraries from the packages of package-lock.json. Needs npm; users don't.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
out=$here/../../apiserver/dashboard/page/libraries
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp "$here"/*.js* "$here/.npmrc" "$work"
cd "$work"
npm ci --ignore-scripts --no-audit --no-fund
rm -f "$out"/*
node_modules/.bin/esbuild core.js editor.js terminal.js plots.js --bundle --minify --format=esm --target=es2022 \
  --legal-comments=none --define:process.env.NODE_ENV='"production"' --outdir="$out"
node licences.js >"$out/LICENCES.txt"
