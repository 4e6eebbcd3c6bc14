#!/usr/bin/env bash
# yaml 2.9.1 (npm): a line of one space in a text comes back as a backslash from `parse(stringify(…))`.
#
# It happens where the text is written in double quotes over several lines: it has 40 characters or more, and a colour code, a
# carriage return or a last line of spaces. The space is escaped twice, so the YAML is valid and says something else. Whoever
# changes one label of a ConfigMap with this package stores a changed banner or script with it. A text that has only spaces and line
# breaks loses its spaces, too. `doubleQuotedMinMultiLineLength: Infinity` avoids the backslash.
#
# Seen: a banner after the round trip, without and with that option, and a blank text. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund yaml@2.9.1 >/dev/null
cat > trip.js <<'JS'
const { parse, stringify } = require("yaml")

const trip = (text, options) => console.log(JSON.stringify(parse(stringify({ text }, options)).text))
const banner = "Welcome to the cluster of the shop\n \nLog in with care\n "
trip(banner)
trip(banner, { doubleQuotedMinMultiLineLength: Infinity })
trip("  \n")
JS
seen=$(node trip.js)
echo "$seen"
[[ $seen == '"Welcome to the cluster of the shop\n\\\nLog in with care\n "
"Welcome to the cluster of the shop\n \nLog in with care\n "
"\n"' ]]
