#!/usr/bin/env bash
# semantic-release-helm 2.1.0 (npm, versions of Helm charts): the beta 1.3.0-beta.1 of a shop comes in the stable chart 0.2.0.
#
# The plugin raises the chart's version by the kind of the release, and its README counts on "preminor" for a beta. But semantic-release
# says "minor" on a beta branch, too, and puts the "beta" only into the version. So each beta is the newest full version of
# the chart, and `helm upgrade`, Flux or Argo CD with a range like "0.x" roll it out in production. Its fork
# @davidspekorg/semantic-release-helm does so with the policy "desync". Leave the plugin out of `plugins` on beta branches.
#
# Seen: the chart after the plugin has got what semantic-release hands over for a new feature on the branch "beta". Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund semantic-release-helm@2.1.0 >/dev/null
printf 'name: shop\nversion: 0.1.0\nappVersion: 1.2.0\n' > Chart.yaml
cat > beta.js <<'JS'
const nextRelease = { type: "minor", version: "1.3.0-beta.1", channel: "beta" }
require("semantic-release-helm").prepare({ chartPath: "." }, { nextRelease, env: {}, logger: { log() {} } })
JS
node beta.js
seen=$(cat Chart.yaml)
echo "$seen"
[[ $seen == "name: shop
version: 0.2.0
appVersion: 1.3.0-beta.1" ]]
