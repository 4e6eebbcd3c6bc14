#!/usr/bin/env bash
# yq 4.53.2: `yq -i '.version = "2"' jobs.yaml` puts an empty line into the command of another job, which then runs without its end.
#
# Long commands often stand behind `command: >`, with a backslash and the rest on indented lines. YAML keeps the breaks before such lines.
# yq reads them well, and writes each time one more before the first: the shell runs what stands above the gap, here a copy without
# `--dry-run`, and fails at what stands below it. Google's yamlfmt 0.21 does it as well, by the same library for Go. Write `command: |`,
# which both leave alone.
#
# Seen: what the shell does with the command before and after the change, and the lines that each of three changes adds.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tool" -c conda-forge go-yq=4.53.2 >/dev/null 2>&1
cat > jobs.yaml <<'YAML'
version: "1"
copy:
  command: >
    copy new: shop: \
      --dry-run
YAML
printf '#!/bin/sh\necho "copies with: $*"\n' >copy
chmod +x copy
run() {
    tool/bin/yq .copy.command jobs.yaml >job.sh
    PATH=$folder:$PATH bash job.sh 2>&1 | sed 's/.*line [0-9]*: //' || true # the cut command ends with an error
}
seen=$(
    run
    for version in 2 3 4; do
        tool/bin/yq -i ".version = \"$version\"" jobs.yaml
        echo "version $version: $(grep -c '^$' jobs.yaml) empty lines"
    done
    run
)
echo "$seen"
[[ $seen == "copies with: new: shop: --dry-run
version 2: 1 empty lines
version 3: 2 empty lines
version 4: 3 empty lines
copies with: new: shop:
--dry-run: command not found" ]]
