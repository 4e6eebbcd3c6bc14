#!/usr/bin/env bash
# cdk8s 2.70.106: a value for a Helm chart that is `undefined` removes the default of the chart instead of leaving it alone.
#
# TypeScript programs hand optional settings on as they are: `values: { resources: props.resources }`. In JavaScript and JSON a
# key with `undefined` is as good as none. cdk8s writes it as null into the file for Helm, and there null means: drop what the
# chart says. So an app that sets no limits loses those of the chart; the same holds for probes, storage and replicas. Leave the
# key out: `...(props.resources && { resources: props.resources })`, or send the values through
# `JSON.parse(JSON.stringify(values))`.
#
# Seen: the limits in the manifest, without the key, and with the key and no value. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tools" --override-channels -c conda-forge kubernetes-helm=4.2.0 >/dev/null 2>&1
npm install --silent --no-audit --no-fund cdk8s@2.70.106 constructs@10.4.2 >/dev/null
mkdir -p web/templates
printf 'apiVersion: v2\nname: web\nversion: 1.0.0\n' > web/Chart.yaml
printf 'resources:\n  limits: {memory: 512Mi}\n' > web/values.yaml
cat > web/templates/pod.yaml <<'YAML'
apiVersion: v1
kind: Pod
metadata:
  name: web
spec:
  containers:
    - name: web
      image: nginx:1.29
      resources: {{ toJson .Values.resources }}
YAML
cat > deploy.js <<'JS'
const { Chart, Helm, Testing } = require("cdk8s");

for (const values of [{ replicas: 2 }, { replicas: 2, resources: undefined }]) {
  const chart = new Chart(Testing.app(), "shop");
  new Helm(chart, "web", { chart: "./web", helmExecutable: "tools/bin/helm", values });
  const [pod] = Testing.synth(chart);
  console.log(Object.keys(values).join(" "), "->", JSON.stringify(pod.spec.containers[0].resources ?? "no limits"));
}
JS
seen=$(node deploy.js)
echo "$seen"
[[ $seen == 'replicas -> {"limits":{"memory":"512Mi"}}
replicas resources -> "no limits"' ]]
