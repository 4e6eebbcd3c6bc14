#!/usr/bin/env bash
# Docker Compose 5.5.1: a second file gives a name in `extra_hosts` another address, and the containers keep the first one before
# it.
#
# compose.yaml has `extra_hosts: {payments: 192.0.2.10}`, and the file for staging the same name with another address. In a
# mapping, as with `environment`, the last file wins. Here both addresses get into /etc/hosts, since a name may have several, and
# programs call the first. So staging books real payments as long as production can be reached, and nobody sees an error. Releases
# until 2024 replaced the address. Put `!override` before the mapping of the second file.
#
# Seen: the environment and the hosts that both files give, without and with `!override`.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tool" -c conda-forge docker-compose=5.5.1 >/dev/null 2>&1
cat > compose.yaml <<'YAML'
services:
  shop:
    image: shop:1
    environment: {STAGE: production}
    extra_hosts: {payments: 192.0.2.10}
YAML
cat > staging.yaml <<'YAML'
services:
  shop:
    environment: {STAGE: staging}
    extra_hosts: {payments: 192.0.2.20}
YAML
sed 's/extra_hosts:/& !override/' staging.yaml > override.yaml
seen=$(for file in staging override; do
    echo "$file.yaml: $(tool/bin/docker-compose -f compose.yaml -f $file.yaml config | grep -E 'STAGE|payments' | xargs)"
done)
echo "$seen"
[[ $seen == "staging.yaml: STAGE: staging - payments=192.0.2.10 - payments=192.0.2.20
override.yaml: STAGE: staging - payments=192.0.2.20" ]]
