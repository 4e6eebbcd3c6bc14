#!/usr/bin/env bash
# base.sh ARCH: writes a base image to stdout as a tar, for hosts that cannot pull one. It comes from
# the same mirror as this host's own packages; the same packages give the same bytes.
set -euo pipefail
packages=apparmor,busybox-static,ca-certificates,containerd,containernetworking-plugins,curl,etcd-client,etcd-server,haproxy,iproute2,iptables,kmod,mount,nano,nftables,openssl,procps,python3,python3-venv,rclone,restic,rsync,runc,tcpdump,wireguard-go,wireguard-tools,zstd

fail() { echo "base: $1" >&2; exit 1; }
command -v debootstrap >/dev/null || fail "debootstrap is missing; apt-get install debootstrap"
mirror=$(sed -n 's/^URIs: *//p' /etc/apt/sources.list.d/debian.sources 2>/dev/null | head -n 1)
[[ -n $mirror ]] || mirror=$(awk '$1 == "deb" { print $2; exit }' /etc/apt/sources.list 2>/dev/null)
[[ -n $mirror ]] || fail "no image can be pulled and this host names no Debian mirror; name a base image"
directory=$(mktemp -d)
trap 'rm -rf --one-file-system "$directory" "$directory.log"' EXIT
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-0}
debootstrap --variant=minbase --arch="$1" --include="$packages" bookworm "$directory" "$mirror" >"$directory.log" 2>&1 ||
  { tail -n 20 "$directory.log" >&2; fail "debootstrap failed"; }
cd "$directory"
rm -rf var/cache/* var/log/* var/lib/apt/lists/* var/lib/dpkg/*-old etc/*- etc/resolv.conf etc/hostname etc/machine-id tmp/*
tar -c --sort=name --mtime="@$SOURCE_DATE_EPOCH" --numeric-owner .
