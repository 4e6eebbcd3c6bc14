#!/usr/bin/env bash
# dockerode-compose 1.4.0: "30s" in a Compose file becomes 3 seconds, and "1m" becomes nothing.
#
# It cuts two letters off the end of a duration, as if each had a unit such as "ms"; only minutes with seconds ("1m30s") are right. So a
# health check runs ten times as often and has a tenth of the time to answer, and healthy containers are called unhealthy. A database
# that should get 30 seconds to stop is killed after 3. "1m" and "5s" are lost: Docker takes its own 30 seconds for a check, and 10 to stop.
# Write "0m30s", which Docker Compose reads alike.
#
# Seen: the seconds that Docker is asked for. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund --ignore-scripts --maxsockets 4 dockerode-compose@1.4.0 >/dev/null
cat > seconds.js <<'JS'
const fs = require("fs")
const Compose = require("dockerode-compose")

async function ask(duration) {
  fs.writeFileSync("compose.yaml", `
services:
  database:
    image: postgres
    stop_grace_period: ${duration}
    healthcheck: {test: [CMD, pg_isready], interval: ${duration}, timeout: ${duration}, start_period: ${duration}}
`)
  let asked
  const docker = {
    createNetwork: async () => ({}),
    createContainer: async (options) => ((asked = JSON.parse(JSON.stringify(options))), { start: async () => {} }),
  }
  await new Compose(docker, "compose.yaml", "shop").up()
  const check = asked.Healthcheck.Interval
  console.log(`${duration}: check every ${check && check / 1e9}, stop after ${asked.StopTimeout || "nothing"}`)
}

;(async () => {
  for (const duration of ["0m30s", "30s", "5s", "1m"]) await ask(duration)
})()
JS
seen=$(node seconds.js)
echo "$seen"
[[ $seen == "0m30s: check every 30, stop after 30
30s: check every 3, stop after 3
5s: check every null, stop after nothing
1m: check every null, stop after nothing" ]]
