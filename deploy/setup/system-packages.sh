#!/usr/bin/env bash
# Install what a node needs from the distribution: a container runtime, CNI plugins, nftables and a few tools.
# `system-packages.sh node` leaves out what only tests need; `browser` installs what
# `make test SUITE=browser` needs instead.
# Does nothing when everything is there; explains what to do when it may not or cannot install.
set -euo pipefail

wanted=${1:-all} apt_flags=
declare -A package_of=(
  [containerd]=containerd [runc]=runc [nft]=nftables [iptables]=iptables [ip]=iproute2 [rsync]=rsync
  [busybox]=busybox-static [mount]=mount [nsenter]=util-linux [haproxy]=haproxy [zstd]=zstd [wg]=wireguard-tools
  [mkfs.xfs]=xfsprogs
)
# For nodes behind NAT, if the kernel has no WireGuard.
if [[ ! -d /sys/module/wireguard ]] && ! modprobe -nq wireguard 2>/dev/null; then package_of[wireguard-go]=wireguard-go; fi
# Without its parser, containers run unconfined on a kernel with AppArmor, and pods that ask for a profile do not start.
if grep -qs Y /sys/module/apparmor/parameters/enabled; then package_of[apparmor_parser]=apparmor; fi
declare -A only_tests=(
  [etcdctl]=etcd-client [etcd]=etcd-server [docker-registry]=docker-registry [curl]=curl [mkfs.ext4]=e2fsprogs
  [openssl]=openssl [buildah]=buildah [dbus-daemon]=dbus-daemon [bindfs]=bindfs [catatonit]=catatonit [mergerfs]=mergerfs
  [restic]=restic [rclone]=rclone [pebble]=pebble
)

case $wanted in
  browser) # Debian also has the faster headless shell
    browser=chromium
    if grep -qsx ID=debian /etc/os-release; then browser=chromium-headless-shell; fi
    package_of=(["$browser"]=$browser)
    ;;
  only) # followed by PROGRAM=PACKAGE pairs
    package_of=()
    for pair in "${@:2}"; do package_of[${pair%=*}]=${pair#*=}; done
    apt_flags=--no-remove # such as the host's own Docker
    ;;
  all) for tool in "${!only_tests[@]}"; do package_of[$tool]=${only_tests[$tool]}; done ;;
esac

missing=()
for tool in "${!package_of[@]}"; do
  command -v "$tool" >/dev/null 2>&1 || missing+=("${package_of[$tool]}")
done
if [[ $wanted != browser && $wanted != only && ! -x /usr/lib/cni/bridge && ! -x /opt/cni/bin/bridge && ! -x /usr/libexec/cni/bridge ]]; then
  missing+=(containernetworking-plugins)
fi
# Debian 13's buildah only recommends netavark, but does not run without it.
if [[ " ${missing[*]} " == *" buildah "* ]] && grep -qsx ID=debian /etc/os-release; then missing+=(netavark); fi
((${#missing[@]})) || exit 0

if [[ $(id -u) -ne 0 ]] || ! command -v apt-get >/dev/null 2>&1; then
  echo "setup: missing on this machine: ${missing[*]}" >&2
  echo "setup: run 'make setup' as root on Debian or Ubuntu, or install these with your distribution's tool." >&2
  echo "setup: going on without them; 'make check' and 'make test SUITE=fast' work, clusters do not." >&2
  exit 0
fi

echo "setup: installing ${missing[*]}"
export DEBIAN_FRONTEND=noninteractive
log=$(mktemp)
root=${DPKG_ROOT:-}
install -d -m 700 "$root/run/skiff-locks"
exec 9>"$root/run/skiff-locks/setup.lock"
flock 9 # python-environment.sh may run apt-get at the same time
bash "$(dirname "$0")/wait-for-apt.sh" # before policy-rc.d is written, which would affect that process too

# skiff and its tests run instances of their own of these daemons, so the packages' services stay off.
declare -A service_of=(
  [containerd]=containerd.service [haproxy]=haproxy.service [etcd-server]=etcd.service
  [docker-registry]=docker-registry.service [knot]=knot.service [prometheus]=prometheus.service
  [fail2ban]=fail2ban.service
)
# A service is the host's own if it has a unit already, or if a removed package has left its configuration.
new_services=()
for package in "${missing[@]}"; do
  service=${service_of[$package]:-}
  [[ -n $service ]] || continue
  state=$(dpkg-query --show --showformat='${db:Status-Status}' "$package" 2>/dev/null || true)
  units=$(systemctl ${root:+"--root=$root"} list-unit-files --no-legend "$service" 2>/dev/null || true)
  if [[ ${state:-not-installed} == not-installed && -z $units ]]; then new_services+=("$service"); fi
done

# policy-rc.d prevents only their start during the installation, not that at the next boot.
disable_new_services() {
  for service in "${new_services[@]}"; do
    systemctl ${root:+"--root=$root"} is-enabled "$service" >/dev/null 2>&1 || continue
    if systemctl ${root:+"--root=$root"} disable "$service" >/dev/null 2>&1; then
      echo "setup: disabled the new $service, which skiff does not use"
    else
      echo "setup: skiff does not use the new $service; run: systemctl disable $service" >&2
    fi
  done
}

policy=$root/usr/sbin/policy-rc.d
made_policy=
if [[ ! -e $policy ]]; then
  printf '#!/bin/sh\nexit 101\n' >"$policy" && chmod +x "$policy" && made_policy=1
fi
trap '[[ -n $made_policy ]] && rm -f "$policy"; rm -f "$log"; disable_new_services' EXIT
if ! { apt-get update -q && apt-get install -y -q --no-install-recommends $apt_flags "${missing[@]}"; } >"$log" 2>&1; then
  tail -n 20 "$log" >&2
  echo "setup: apt-get could not install: ${missing[*]}" >&2
  exit 1
fi
echo "setup: system packages ready"
