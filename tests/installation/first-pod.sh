#!/usr/bin/env bash
# Measures the time from a clone on a bare Debian to a running cluster and its first ready pods, then removes the
# cluster. `make test SUITE=first-pod` runs it on a newly installed Debian, as `make test SUITE=fresh` does before the suites.
set -euo pipefail
cd "$(dirname "$0")/../.."

seconds() { awk -v begin="$begin" -v end="$EPOCHREALTIME" 'BEGIN { printf "%.0f s", end - begin }'; }

begin=$EPOCHREALTIME
make up
trap '.venv/bin/skiff delete --yes' EXIT
up=$(seconds)
.venv/bin/skiffctl apply -f deploy/samples/hello.yaml
if ! .venv/bin/skiffctl rollout status deployment/hello --timeout=300s; then
  .venv/bin/skiffctl why deployment/hello
  exit 1
fi
echo "first-pod: a cluster $up after 'make up' began, its first pods ready after $(seconds)"
