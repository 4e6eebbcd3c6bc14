#!/usr/bin/env bash
# kubectl 1.34.3: in `-o jsonpath`, a nested [*] ends at the first empty list, and drops the matches of all later items.
#
# An item that lacks the field is skipped as expected. Custom resources keep empty lists, so a script that collects
# values with {.items[*].status.list[*]} gets too few or none, with exit code 0. {range} is not affected.
#
# Seen: of the lists [a], [] and [b], the wildcard prints "a"; with the empty one absent, "a b". Needs micromamba.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
micromamba create -y -q -p "$directory/tools" -c conda-forge kubernetes-client=1.34.3 >/dev/null 2>&1

query() {
  echo "{apiVersion: example.com/v1, kind: Pool, metadata: {name: p}, groups: [{nodes: [a]}, $1, {nodes: [b]}]}" |
    sed '1i ---' | "$directory/tools/bin/kubectl" label --local -f - seen=yes -o "jsonpath=$2"
}
seen="empty: $(query '{nodes: []}' '{.groups[*].nodes[*]}')"
seen+="; absent: $(query '{}' '{.groups[*].nodes[*]}')"
seen+="; range: $(query '{nodes: []}' '{range .groups[*]}{.nodes[*]}{end}')"
echo "$seen"
[[ $seen == "empty: a; absent: a b; range: ab" ]]
