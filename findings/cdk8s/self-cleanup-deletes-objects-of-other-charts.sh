#!/usr/bin/env bash
# @wheatstalk/cdk8s-self-cleanup 0.0.623: two charts in one namespace delete each other, volumes included.
#
# It is to remove what a chart no longer has: it labels all objects with a hash of the chart, and a job deletes what has that
# label with another hash. But the label's name is the same for all charts, so the objects of every other chart that uses the
# package are "old" too. With a shop and a service for mails, each deployment ends with two jobs, and each of them deletes what
# belongs to the other. Give each chart its own label: `new SelfCleanup(this, "cleanup", { labelName: "shop-cleanup" })`.
#
# Seen: what the jobs' own selectors choose among the objects of both charts. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund @wheatstalk/cdk8s-self-cleanup@0.0.623 cdk8s@2.70.106 constructs@10.8.1
cat > charts.js <<'JS'
const { ApiObject, App, Chart } = require("cdk8s")
const { SelfCleanup } = require("@wheatstalk/cdk8s-self-cleanup")

const app = new App()
const charts = ["shop", "mails"].map(name => {
  const chart = new Chart(app, name, { namespace: "production" })
  new ApiObject(chart, "app", { apiVersion: "apps/v1", kind: "Deployment", metadata: { name } })
  new ApiObject(chart, "data", { apiVersion: "v1", kind: "PersistentVolumeClaim", metadata: { name: `${name}-data` } })
  new SelfCleanup(chart, "cleanup")
  return chart
})
const objects = charts.flatMap(chart => chart.toJson())
for (const chart of charts) {
  const { data } = chart.toJson().find(({ kind }) => kind === "ConfigMap")
  const [, label, hash] = data["script.sh"].match(/^kubectl delete .* -l ([^,]+),\1!=(\w+)/)
  const chosen = objects.filter(({ metadata: { labels } }) => labels[label] && labels[label] !== hash)
  const deleted = chosen.filter(({ kind }) => /Deployment|Volume/.test(kind))
  console.log(`the job of ${chart.node.id} deletes`, deleted.map(({ kind, metadata }) => `${kind} ${metadata.name}`).join(", "))
}
JS
seen=$(node charts.js)
echo "$seen"
[[ $seen == "the job of shop deletes Deployment mails, PersistentVolumeClaim mails-data
the job of mails deletes Deployment shop, PersistentVolumeClaim shop-data" ]]
