#!/usr/bin/env bash
# pepr 1.1.4 (Kubernetes operators in TypeScript): a schedule with `completions: 1` runs once after each start of its pod.
#
# The framework keeps in the cluster how often a schedule has run, so that a restart changes nothing. But after the last run it deletes
# that note, and the next pod, after a deployment or on another node, begins anew: a migration or a mail to all goes out again.
# Other schedules lose a run with each restart: the pod waits for the time that is left, and then for a whole interval.
# So whoever deploys each evening has a daily backup every other day. A CronJob or a Job of Kubernetes does neither.
#
# Seen: when both schedules run, if the pod starts again after 25 hours, with the clock of Node's test runner. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund --ignore-scripts --omit=peer pepr@1.1.4 >/dev/null
cat > module.js <<'JS'
const { mock } = require("node:test")
const { Capability } = require("pepr")

const saved = {}
let now = Date.parse("2026-03-02T00:00Z")

function live(hours) {
    mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"], now })
    const capability = new Capability({ name: "shop", description: "A shop" })
    const runs = []
    const note = name => () => runs.push(`${name} ${new Date().toISOString().slice(8, 13)}h`)
    capability.OnSchedule({ name: "migrate", every: 1, unit: "hour", completions: 1, run: note("migrate") })
    capability.OnSchedule({ name: "backup", every: 24, unit: "hours", run: note("backup") })
    const store = capability.registerScheduleStore()
    store.registerSender((operation, [key], value) => {
        if (operation === "add") saved[key] = value
        else delete saved[key]
    })
    store.receive(saved)
    for (let minute = 0; minute < hours * 60; minute++) mock.timers.tick(60_000)
    now = Date.now()
    mock.timers.reset()
    console.log(runs.join(", "))
}

for (let pod = 0; pod < 3; pod++) live(25)
JS
seen=$(PEPR_WATCH_MODE=true LOG_LEVEL=silent node module.js 2>/dev/null)
echo "$seen"
[[ $seen == "migrate 02T01h, backup 03T00h
migrate 03T02h
migrate 04T03h, backup 05T02h" ]]
