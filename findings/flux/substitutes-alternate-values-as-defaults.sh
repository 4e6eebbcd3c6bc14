#!/usr/bin/env bash
# Flux 2.8.8: `${MAINTENANCE:+--read-only}` starts the shop with --read-only if MAINTENANCE is not set.
#
# `postBuild` puts values into manifests, with "bash string replacement functions". In bash, `:+` means "if it is set, this", for
# an option that is there only at times. Flux takes it for `:-`, "if it isn't set, this", which is the opposite, and says nothing,
# not even with --strict. If the variable is set, its own value arrives in place of the option. Only the source folder of one of
# its libraries says that `:+` isn't supported. Make the whole option the value of a variable, which is empty at most times.
#
# Seen: the line as bash and as Flux fill it in, without and with the variable. `flux envsubst` does what the controller does.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tool" -c conda-forge flux=2.8.8 >/dev/null 2>&1
line='command: shop serve ${MAINTENANCE:+--read-only}'
unset MAINTENANCE
seen="bash, not set: $(eval "echo \"$line\"")
Flux, not set: $(tool/bin/flux envsubst --strict <<< "$line")"
export MAINTENANCE=yes
seen+="
bash, set: $(eval "echo \"$line\"")
Flux, set: $(tool/bin/flux envsubst --strict <<< "$line")"
echo "$seen"
[[ $seen == "bash, not set: command: shop serve 
Flux, not set: command: shop serve --read-only
bash, set: command: shop serve --read-only
Flux, set: command: shop serve yes" ]]
