#!/usr/bin/env bash
# Helm 4.2 and 4.3: `null` in a chart's values.yaml no longer removes a default of the charts it uses, unless you set any other
# value there.
#
# A shop's chart uses one for its database, and takes away the limit of one CPU with `db: {limits: {cpu: null}}`. From 4.2.0 on,
# the limit is back after the next upgrade, and the database is throttled, with no change in any file. With one more value for the
# database, whichever it is, the `null` works again: so a test with `--set` is right, and production without is not. Give the
# chart's own file once more, with `-f values.yaml`, and compare `helm template` of both versions before the upgrade.
#
# Seen: the limits that the database gets, by version of Helm, without and with another value. Needs micromamba.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
for version in 4.1.3 4.2.0; do
    micromamba create -y -q -p "$folder/$version" --override-channels -c conda-forge "kubernetes-helm=$version" >/dev/null 2>&1
done
mkdir -p shop/charts/db/templates
echo '{apiVersion: v2, name: shop, version: 1.0.0}' > shop/Chart.yaml
echo 'db: {limits: {cpu: null}}' > shop/values.yaml
echo '{apiVersion: v2, name: db, version: 1.0.0}' > shop/charts/db/Chart.yaml
echo 'limits: {cpu: 1, memory: 1Gi}' > shop/charts/db/values.yaml
echo 'limits: {{ toJson .Values.limits }}' > shop/charts/db/templates/db.yaml
seen=$(for version in 4.1.3 4.2.0; do
    echo "$version: $("$version/bin/helm" template shop shop | grep limits)"
    echo "$version with db.name: $("$version/bin/helm" template shop shop --set db.name=orders | grep limits)"
done)
echo "$seen"
[[ $seen == '4.1.3: limits: {"memory":"1Gi"}
4.1.3 with db.name: limits: {"memory":"1Gi"}
4.2.0: limits: {"cpu":1,"memory":"1Gi"}
4.2.0 with db.name: limits: {"memory":"1Gi"}' ]]
