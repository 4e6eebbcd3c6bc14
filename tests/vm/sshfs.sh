#!/usr/bin/env bash
# sshfs.sh DIRECTORY: unpacks sshfs and its library. Installing it would remove FUSE 2's tools, and root needs neither.
set -euo pipefail
mkdir -p "$1.build"
cd "$1.build"
apt-get -q download sshfs "$(apt-cache depends sshfs | grep -o 'libfuse3.*')"
for package in *.deb; do dpkg-deb --extract "$package" unpacked; done
find unpacked -name 'libfuse3.so*' -exec cp -t unpacked/usr/bin {} +
mv unpacked/usr/bin "$1"
rm -r "$1.build"
