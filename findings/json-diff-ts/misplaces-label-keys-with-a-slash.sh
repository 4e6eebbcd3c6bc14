#!/usr/bin/env bash
# json-diff-ts 4.10.4 (npm): a changed label "app.kubernetes.io/name" stays as it was, and a field beside "labels" gets its new value.
#
# The package can split a difference into single changes with a path for each (`atomizeChangeset`), to store or choose them, and join
# them again. A key with a slash gets the path $.metadata.labels[app.kubernetes.io/name], and on the way back this is read as
# one name, "labels[app.kubernetes.io/name]". Most labels and annotations in Kubernetes have a slash, as have paths and types of
# media. Store the difference itself, which applies well.
#
# Seen: an object with two labels after both have changed, by the difference and by its single changes. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund json-diff-ts@4.10.4 >/dev/null
cat > labels.mjs <<'JS'
import changes from "json-diff-ts"

const object = value => ({ metadata: { labels: { tier: value, "app.kubernetes.io/name": value } } })
const whole = changes.diff(object("old"), object("new"))
const single = changes.unatomizeChangeset(changes.atomizeChangeset(whole))
for (const changeset of [whole, single]) console.log(JSON.stringify(changes.applyChangeset(object("old"), changeset).metadata))
JS
seen=$(node labels.mjs)
echo "$seen"
[[ $seen == '{"labels":{"tier":"new","app.kubernetes.io/name":"new"}}
{"labels":{"tier":"new","app.kubernetes.io/name":"old"},"labels[app.kubernetes.io/name]":"new"}' ]]
