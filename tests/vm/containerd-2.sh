#!/usr/bin/env bash
# containerd-2.sh DIRECTORY: unpacks the containerd of Debian unstable, without installing it.
set -euo pipefail
output=$1 work=$1.build
mkdir -p "$work/lists/partial"
cd "$work"
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
echo "deb [signed-by=$keyring] ${MIRROR:-http://deb.debian.org/debian} unstable main" >sources.list
apt=(-q -o Dir::Etc::SourceList="$PWD/sources.list" -o Dir::Etc::SourceParts=- -o Dir::State::Lists="$PWD/lists"
  -o Dir::Cache="$PWD" -o Dir::State::status=/dev/null -o Acquire::Languages=none)
apt-get "${apt[@]}" update
apt-get "${apt[@]}" download containerd
dpkg-deb --extract containerd_*.deb package
package/usr/bin/containerd --version # fails if this host's C library is too old
mv package/usr/bin "$output"
rm -r "$work"
