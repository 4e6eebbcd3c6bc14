#!/usr/bin/env bash
# Builds the documentation in build/site, with Sphinx in a separate virtual environment.
set -euo pipefail
cd "$(dirname "$0")/../.."
tools=build/docs-tools
if [[ ! -e $tools/.ready || requirements/docs.txt -nt $tools/.ready ]]; then
  python3 -m venv "$tools"
  "$tools/bin/pip" install --quiet --disable-pip-version-check --no-deps --require-hashes -r requirements/docs.txt
  touch "$tools/.ready"
fi
"$tools/bin/sphinx-build" --quiet --fail-on-warning --keep-going -c tools/docs -d build/docs-state docs build/site
echo "docs: build/site/index.html"
