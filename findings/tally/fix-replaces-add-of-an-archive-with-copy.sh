#!/usr/bin/env bash
# tally-cli 0.45.0: `tally lint --fix` turns `ADD ${ROOTFS} /` into COPY, and the image has an archive instead of a system.
#
# ADD unpacks archives and COPY does not, so COPY is the better choice for other files. Tally judges by the end of the name in the file:
# a variable (`ARG ROOTFS=rootfs.tar.gz`, as in many base images) or a pattern such as `web-1.2.*` is no archive to it. It does so
# with `--fix`, "all safe fixes", and the image still builds. Names that end in .tar.gz are left alone. Check each
# ADD that it changed, or switch this off: --ignore hadolint/DL3020.
#
# Seen: the instructions before and after.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile tally-cli==0.45.0 2>/dev/null
cat > Dockerfile <<'DOCKERFILE'
FROM scratch
ARG ROOTFS=rootfs.tar.gz
ADD ${ROOTFS} /
ADD web-1.2.* /srv/
ADD shop.tar.gz /srv/
DOCKERFILE
grep ADD Dockerfile
venv/bin/tally lint --fix --no-config --slow-checks off Dockerfile >/dev/null 2>&1 || true
seen=$(grep -E 'ADD|COPY' Dockerfile)
echo "$seen"
[[ $seen == 'COPY ${ROOTFS} /'$'\n'"COPY web-1.2.* /srv/"$'\n'"ADD shop.tar.gz /srv/" ]]
