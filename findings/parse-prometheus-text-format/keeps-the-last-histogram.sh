#!/usr/bin/env bash
# parse-prometheus-text-format 1.1.1: of the histograms of all paths only the numbers of the last one remain, and no path.
#
# A histogram usually has labels, so a page of metrics holds one for each path or status. This package puts all lines of one name into a
# single histogram without labels, in which later numbers overwrite earlier ones; the sum and the number of requests are missing.
# Summaries are the same. Its examples, and the first histogram that one tries, have no labels, and are right, as are counters. Who
# checks latencies in a test or shows them on a page sees those of the path that happens to come last.
#
# Seen: what is left of 100 slow requests to /pay and one fast one to /ping. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund parse-prometheus-text-format@1.1.1 >/dev/null
cat > parse.js <<'JS'
const parse = require("parse-prometheus-text-format")

const metrics = parse(`# TYPE seconds histogram
seconds_bucket{path="/pay",le="1"} 0
seconds_bucket{path="/pay",le="+Inf"} 100
seconds_sum{path="/pay"} 450
seconds_count{path="/pay"} 100
seconds_bucket{path="/ping",le="1"} 1
seconds_bucket{path="/ping",le="+Inf"} 1
seconds_sum{path="/ping"} 0.1
seconds_count{path="/ping"} 1
`)
console.log(JSON.stringify(metrics[0].metrics))
JS
seen=$(node parse.js)
echo "$seen"
[[ $seen == '[{"buckets":{"1":"1","+Inf":"1"}}]' ]]
