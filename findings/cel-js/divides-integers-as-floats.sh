#!/usr/bin/env bash
# cel-js 0.8.2: "ready >= replicas / 2 + 1" is false for 3 of 5 replicas; in Kubernetes and everywhere else in CEL it is true.
#
# CEL divides whole numbers as most languages do: 5 / 2 is 2. This package calculates with JavaScript's numbers, and gets 2.5, so that a
# majority needs four of five. With even numbers all is well. Half a page, half a pod and half a quota come about in the same way, and
# no error tells. @marcbachmann/cel-js and @bufbuild/cel, asked with whole numbers as BigInt, agree with Kubernetes.
#
# Seen: the rule for 3 ready replicas of 5, and 7 / 2, in three packages. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund cel-js@0.8.2 @marcbachmann/cel-js@8.0.0 @bufbuild/cel@0.6.1 >/dev/null
cat > majority.mjs <<'JS'
import { run } from "@bufbuild/cel"
import { evaluate as marcbachmann } from "@marcbachmann/cel-js"
import { evaluate } from "cel-js"

const rule = "ready >= replicas / 2 + 1"
console.log("cel-js:", evaluate(rule, { ready: 3, replicas: 5 }), evaluate("7 / 2"))
console.log("@marcbachmann/cel-js:", marcbachmann(rule, { ready: 3n, replicas: 5n }), String(marcbachmann("7 / 2")))
console.log("@bufbuild/cel:", run(rule, { ready: 3n, replicas: 5n }), String(run("7 / 2")))
JS
seen=$(node majority.mjs)
echo "$seen"
[[ $seen == "cel-js: false 3.5
@marcbachmann/cel-js: true 3
@bufbuild/cel: true 3" ]]
