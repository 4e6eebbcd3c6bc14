#!/usr/bin/env bash
# @kubernetes/client-node 2.0.2: topPods shows for db-0 in one namespace what db-0 in another one uses.
#
# It looks up the measured values by the pod's name alone. The pods of a StatefulSet have the same names in every namespace, in
# staging and in production, so all of them get the values of the last one in the list. Moreover a pod with several containers
# gets their limits added to its memory requests. There is no error: alerts and proposals for sizes made from these
# numbers are plausible and wrong. When it is asked for a single namespace, the used memory is right.
#
# Seen: two pods that use 10 and 900 MB are both listed with 900; two containers that request 100 MB each, and may use 500,
# request 600 in all. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm pack --silent @kubernetes/client-node@2.0.2 >/dev/null
tar xzf kubernetes-client-node-2.0.2.tgz
cat > top.mjs <<'JS'
import { topPods } from "./package/dist/top.js"

const container = name => ({ name, resources: { requests: { memory: "100M" }, limits: { memory: "500M" } } })
const pod = namespace => ({ metadata: { name: "db-0", namespace }, spec: { containers: [container("db"), container("log")] } })
const usage = (namespace, memory) => ({
  metadata: { name: "db-0", namespace },
  containers: [{ name: "db", usage: { cpu: "5m", memory } }],
})
const core = { listPodForAllNamespaces: async () => ({ items: [pod("staging"), pod("production")] }) }
const metrics = { getPodMetrics: async () => ({ items: [usage("staging", "10M"), usage("production", "900M")] }) }
for (const { Pod, Memory } of await topPods(core, metrics))
  console.log(Pod.metadata.namespace, `uses ${Memory.CurrentUsage / 1000000n} requests ${Memory.RequestTotal / 1000000n}`)
JS
seen=$(node top.mjs)
echo "$seen"
[[ $seen == "staging uses 900 requests 600"$'\n'"production uses 900 requests 600" ]]
