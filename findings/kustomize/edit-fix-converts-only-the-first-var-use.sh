#!/usr/bin/env bash
# kustomize 5.8.1: `kustomize edit fix --vars` converts only the first use of a variable in a text; the second is deployed as
# HOST_PLACEHOLDER.
#
# Each build of files with `vars` recommends this command, since they will go. It rewrites the resources, too: in each place of a
# variable it leaves NAME_PLACEHOLDER, and makes a replacement for it, but only one for each text. So a URL or a command with the
# same variable twice keeps one placeholder, without a warning, and the container starts with it. Compare `kustomize build` before and
# after, and add a replacement with the next `index` by hand.
#
# Seen: what the conversion changes in the result of a build, which should be nothing.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tool" -c conda-forge kustomize=5.8.1 >/dev/null 2>&1
cat > web.yaml <<'YAML'
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: web:1
        args: ["--login=http://$(HOST)/login", "--sources=http://$(HOST)/a,http://$(HOST)/b"]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
YAML
cat > kustomization.yaml <<'YAML'
resources: [web.yaml]
namePrefix: shop-
vars:
- {name: HOST, objref: {kind: Service, name: web, apiVersion: v1}}
YAML
tool/bin/kustomize build > before 2>/dev/null
tool/bin/kustomize edit fix --vars >/dev/null 2>&1
tool/bin/kustomize build > after
seen=$(diff before after | grep '^[<>]' || true)
echo "$seen"
[[ $seen == "<         - --sources=http://shop-web/a,http://shop-web/b
>         - --sources=http://shop-web/a,http://HOST_PLACEHOLDER/b" ]]
