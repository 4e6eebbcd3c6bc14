#!/usr/bin/env bash
# prometheus-query 3.5.1 (for Node.js) reads the value "+Inf" as NaN, so an alarm for too many errors is silent when everything fails.
#
# Prometheus writes infinity as "+Inf", and JavaScript's parseFloat does not know that. `failed / succeeded` is 0.02 on a normal day, 3 on a
# bad one, and infinite as soon as nothing succeeds any more. Then `value > 0.1` is false, as for every comparison with NaN, and a
# program that pages people, or takes a release back, sees no reason to. Ask for `failed / (failed + succeeded)`, or let Prometheus compare.
#
# Seen: the ratio of failed to successful requests on a bad day and in an outage, as it is sent and as it is read. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund --maxsockets 4 prometheus-query@3.5.1 >/dev/null
cat > alarm.js <<'JS'
const { createServer } = require("node:http")
const { PrometheusDriver } = require("prometheus-query")

const answers = ["3", "+Inf"]
const server = createServer((request, response) => {
  const result = [{ metric: {}, value: [1767268800, answers[0]] }]
  response.setHeader("content-type", "application/json")
  response.end(JSON.stringify({ status: "success", data: { resultType: "vector", result } }))
})
server.listen(0, "127.0.0.1", async () => {
  const prometheus = new PrometheusDriver({ endpoint: `http://127.0.0.1:${server.address().port}` })
  for (; answers.length; answers.shift()) {
    const { value } = (await prometheus.instantQuery("failed / succeeded")).result[0].value
    console.log(`${answers[0]} is read as ${value}; alarm: ${value > 0.1}`)
  }
  process.exit()
})
JS
seen=$(env -u http_proxy -u HTTP_PROXY node alarm.js)
echo "$seen"
[[ $seen == "3 is read as 3; alarm: true
+Inf is read as NaN; alarm: false" ]]
