#!/usr/bin/env bash
# @pulumi/kubernetesx 0.1.6 (shorter ways to write Kubernetes with Pulumi): half of the visitors of shop-web get to shop-api.
#
# PodBuilder takes the label of the pods from the name of the image, up to the first hyphen. So all deployments whose images begin
# with "shop-" get the label `app: shop`, and each Service sends its visitors to the pods of all of them. All looks healthy, and
# every second page is missing. Give each container a `name`; the label is made of it then.
#
# Seen: what Pulumi would create for two images. Its own stand-ins for tests take the place of a cluster.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --ignore-scripts @pulumi/kubernetesx@0.1.6 @pulumi/kubernetes@3.30.2 @pulumi/pulumi@3.248.0
cat > shop.js <<'JS'
const pulumi = require("@pulumi/pulumi");

pulumi.runtime.setMocks({ newResource: ({ name, inputs }) => ({ id: name, state: inputs }), call: ({ inputs }) => inputs });
const kx = require("@pulumi/kubernetesx");

for (const name of ["shop-web", "shop-api"]) {
  const pod = new kx.PodBuilder({ containers: [{ image: `registry.example.com/${name}:1.4`, ports: { http: 80 } }] });
  const deployment = new kx.Deployment(name, { spec: pod.asDeploymentSpec() });
  const service = deployment.createService();
  pulumi.all([deployment.spec.template.metadata.labels, service.spec.selector]).apply(([labels, selector]) => {
    console.log(`${name}: pods ${JSON.stringify(labels)}, Service for ${JSON.stringify(selector)}`);
  });
}
JS
seen=$(node shop.js | sort)
echo "$seen"
[[ $seen == 'shop-api: pods {"app":"shop"}, Service for {"app":"shop"}
shop-web: pods {"app":"shop"}, Service for {"app":"shop"}' ]]
