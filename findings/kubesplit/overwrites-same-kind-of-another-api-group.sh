#!/usr/bin/env bash
# kubesplit 0.6.0: of an Istio Gateway and a Kubernetes Gateway with one name, only the last has a file.
#
# The tool splits the output of `helm template` into a file for each object, to be committed and deployed. It names the file by the kind
# and the name, but a kind belongs to a group: during a move from Istio's gateways to the Gateway API both exist side by side, and
# Knative has a "Service" of its own, too. The second is written over the first. The tool then reports two valid objects, and a
# deployment that removes what has no file takes the old gateway out of service. One directory for each group helps.
#
# Seen: the files, and what is in them.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile kubesplit==0.6.0 2>/dev/null
cat > all.yaml <<'YAML'
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: web, namespace: shop}
spec:
  selector: {istio: ingressgateway}
  servers: [{port: {number: 80, name: http, protocol: HTTP}, hosts: [shop.example.com]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: web, namespace: shop}
spec:
  gatewayClassName: istio
  listeners: [{name: http, port: 80, protocol: HTTP}]
YAML
venv/bin/kubesplit --input all.yaml --output split 2>&1 | grep -o '\[2\] valid'
seen=$(cd split; grep -r apiVersion .)
echo "$seen"
[[ $seen == *--gateway--web.yml:apiVersion:\ gateway.networking.k8s.io/v1 && $seen != *$'\n'* ]]
