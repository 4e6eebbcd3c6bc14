#!/usr/bin/env bash
# Run a command in a clone of what is committed, on a Debian that was installed a minute ago: with that release's Python,
# containerd, runc and etcd, and with nothing that happens to be on this machine but its kernel, network and kubectl.
# Usage: fresh-machine.sh [RELEASE] [COMMAND]     such as: fresh-machine.sh trixie "make test SUITE=fast"
# KEEP=DIRECTORY keeps the installation for reuse; MORE=PACKAGE,… adds packages; ARCH=arm64 needs qemu-user-static.
set -euo pipefail
cd "$(dirname "$0")/../.."

release=${1:-trixie} command=${2:-bash tests/installation/first-pod.sh && make test} root=${KEEP:-}
if [[ $(id -u) -ne 0 ]] || ! command -v debootstrap >/dev/null; then
  echo "fresh-machine: run it as root, with debootstrap installed" >&2
  exit 1
fi
if [[ -z $root ]]; then
  private=$(mktemp -d /var/tmp/skiff-fresh.XXXXXX)
  trap 'rm -rf --one-file-system "$private"' EXIT
  root=$private/root # its own users must be able to enter it
fi
if [[ ! -e $root/skiff ]]; then
  echo "fresh-machine: installing Debian $release into $root"
  packages=ca-certificates,curl,git,iproute2,make,procps,python3,python3-venv${MORE:+,$MORE}
  [[ ! -d $root/debootstrap ]] || rm -rf --one-file-system "$root" # it was interrupted
  if ! debootstrap --variant=minbase ${ARCH:+--arch="$ARCH"} --include="$packages" "$release" "$root" >"$root.log" 2>&1; then
    tail -n 20 "$root.log" >&2
    exit 1
  fi
  rm "$root.log"
  git clone -q . "$root/skiff"
fi
git -C "$root/skiff" fetch -q "$PWD" HEAD
git -C "$root/skiff" reset -q --hard FETCH_HEAD
# The suites need kubectl, which Debian may not be able to download here. Logins and sudo do not find it there.
if [[ -x .venv/kubectl/kubectl ]]; then install -D .venv/kubectl/kubectl "$root/opt/kubectl/kubectl"; fi
cp -L /etc/resolv.conf /etc/hosts "$root/etc/"
cp -L /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/host.crt" # The network may use private CAs.

# runc fails in a chroot, so this needs a real root mount. The mounts disappear with their namespace.
export root command
unshare --mount --propagation private bash -euc '
  mount --bind "$root" "$root"
  cd "$root"
  mkdir -p before
  mount -t proc proc proc
  mount --rbind /dev dev
  mount --rbind /sys sys
  mount -t tmpfs tmpfs run
  mount -t tmpfs tmpfs tmp
  pivot_root . before
  umount -l /before
  cd /skiff
  exec env -i HOME=/root LANG=C.UTF-8 PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/kubectl \
    FRESH_MACHINE=1 PIP_CERT=/etc/ssl/certs/host.crt bash -c "$command"
'
