#!/usr/bin/env bash
# lab-base.sh FILE: a stand-in for the image debian:bookworm-slim, as a tar, for hosts that cannot pull it.
# It trusts the CAs that this host trusts, since a package mirror may have a private one.
set -euo pipefail
output=$1 work=$1.build
cd "$(dirname "$0")/../.."
bash deploy/setup/system-packages.sh only mmdebstrap=mmdebstrap
mkdir -p "$work/files/etc"
[[ -e $work/debian.tar ]] || {
  unshare --mount mmdebstrap --variant=minbase --format=tar bookworm "$work/part" ${MIRROR:+"$MIRROR"}
  mv "$work/part" "$work/debian.tar"
}
cp /etc/ssl/certs/ca-certificates.crt "$work/files/etc/mirror-ca.crt"
printf '[global]\ncert = /etc/mirror-ca.crt\nindex-url = %s\n' "${PIP_INDEX_URL:-https://pypi.org/simple}" >"$work/files/etc/pip.conf"
tar --append --file="$work/debian.tar" -C "$work/files" ./etc/mirror-ca.crt ./etc/pip.conf
mv "$work/debian.tar" "$output"
rm -r "$work"
