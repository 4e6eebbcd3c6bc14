#!/usr/bin/env bash
# cdk8s-plus-33 2.5.57: after a peak with 50 pods, a HorizontalPodAutoscaler takes four hours to get back to one.
#
# Its docs say that without other wishes it goes down to the minimum after five minutes. What it writes is a policy that takes away at
# most as many pods in five minutes as the minimum has, so one by one with the usual minimum. Kubernetes' own default removes
# all that are not needed at once. Nothing is broken, so only the bill tells. Pass scaleDown with policies:
# [{ replicas: Replicas.percent(100), duration: Duration.seconds(15) }].
#
# Seen: the policy for going down in the manifest of a plain HorizontalPodAutoscaler. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund --maxsockets 4 cdk8s-plus-33@2.5.57 cdk8s@2.70.106 constructs@10.8.1 >/dev/null
cat > scale.js <<'JS'
const { Chart, Testing } = require("cdk8s")
const { Deployment, HorizontalPodAutoscaler } = require("cdk8s-plus-33")

const chart = new Chart(Testing.app(), "shop")
const target = new Deployment(chart, "web", { containers: [{ image: "web" }] })
new HorizontalPodAutoscaler(chart, "scale", { target, maxReplicas: 50 })
const { spec } = Testing.synth(chart).find(({ kind }) => kind === "HorizontalPodAutoscaler")
console.log(`${spec.minReplicas} to ${spec.maxReplicas}:`, JSON.stringify(spec.behavior.scaleDown.policies))
JS
seen=$(node scale.js)
echo "$seen"
[[ $seen == '1 to 50: [{"periodSeconds":300,"type":"Pods","value":1}]' ]]
