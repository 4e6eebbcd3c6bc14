#!/usr/bin/env bash
# kapitan 0.36.3: two charts with `helm_params: {name: shop}`; the first is rendered as "shop", the second as "release-name".
#
# An input of the kind "helm" may list several charts, which share its parameters. Kapitan takes the name out of these for the first chart,
# and has none left for the next. Its Services, Secrets and selectors are then called release-name-db: applied over a running
# release they make a second database beside the old one. Namespace and values reach all charts. With a pattern, "charts/*", it
# is a matter of luck, at each compilation anew, which chart gets the name. Give each chart an input of its own.
#
# Seen: the names in two charts that name a Service after their release. Needs micromamba, for Helm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/helm" --override-channels -c conda-forge kubernetes-helm=4.2.0 >/dev/null 2>&1
python3 -m venv venv
venv/bin/pip install -q uv 2>/dev/null
venv/bin/uv pip install -q --python venv/bin/python kapitan==0.36.3
for chart in web db; do
    mkdir -p charts/$chart/templates
    printf 'apiVersion: v2\nname: %s\nversion: 1.0.0\n' $chart > charts/$chart/Chart.yaml
    printf 'kind: Service\nmetadata: {name: "{{ .Release.Name }}-%s"}\n' $chart > charts/$chart/templates/service.yaml
done
mkdir -p inventory/targets inventory/classes
cat > inventory/targets/production.yml <<'YAML'
parameters:
  kapitan:
    vars: {target: production}
    compile:
      - {input_type: helm, input_paths: [charts/web, charts/db], output_path: ., helm_params: {name: shop}}
YAML
KAPITAN_HELM_PATH=$folder/helm/bin/helm venv/bin/kapitan compile >/dev/null 2>&1
seen=$(grep -rho "name: .*" compiled | sort)
echo "$seen"
[[ $seen == "name: release-name-db"$'\n'"name: shop-web" ]]
