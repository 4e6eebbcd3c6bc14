#!/usr/bin/env bash
# flux-local 8.4.0 (shows in a pull request what Flux will deploy): a variable of the Kustomization itself loses to a shared one.
#
# All clusters share a ConfigMap with variables, and one Kustomization sets HOST for itself under `postBuild.substitute`. In Flux
# the own value wins; flux-local fills in the shared one. So `build`, `diff` and `test` are green for an application that will not
# be deployed, and the diff of a change to the own value is empty. Look at the real one with `flux build kustomization`, or give
# the variable a name of its own. flux-local gets no more repairs, but many repositories still run it.
#
# Seen: the address that flux-local builds, and the two that could be. Needs micromamba, for the programs that flux-local calls.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$PWD/programs" --override-channels -c conda-forge python=3.14 pip kustomize=5.8.1 flux=2.8.8 &>log
export HOME=$folder PATH=$folder/programs/bin:$PATH
python -m pip install -q flux-local==8.4.0 2>/dev/null
git init -q repository
cd repository
mkdir cluster apps
cat > cluster/apps.yaml <<'YAML'
apiVersion: v1
kind: ConfigMap
metadata: {name: shared, namespace: flux-system}
data: {HOST: shop.example.org}
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: apps, namespace: flux-system}
spec:
  interval: 10m
  path: ./apps
  prune: true
  sourceRef: {kind: GitRepository, name: flux-system}
  postBuild:
    substitute: {HOST: test.example.org}
    substituteFrom: [{kind: ConfigMap, name: shared}]
YAML
echo 'resources: [web.yaml]' > apps/kustomization.yaml
cat > apps/web.yaml <<'YAML'
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data: {address: "https://${HOST}"}
YAML
git add .
git -c user.name=shop -c user.email=shop@example.org commit -qm "Add the shop"
seen=$(grep -o 'HOST: [a-z.]*' cluster/apps.yaml
flux-local build ks apps --path cluster 2>/dev/null | grep address)
echo "$seen"
[[ $seen == "HOST: shop.example.org
HOST: test.example.org
  address: https://shop.example.org" ]]
