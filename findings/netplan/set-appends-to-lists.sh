#!/usr/bin/env bash
# Netplan (0.106, Debian 12): `netplan set ethernets.eth0.addresses=[192.0.2.20/24]` keeps the old address beside the new one.
#
# Netplan joins the lists of all its files, and `set` puts its value in as if it came from one more file. So a server that moves
# still answers at its old address, also when another server has that by now, and then it depends on chance which one is reached.
# With routes it has two default gateways, with name servers it first asks the one that was switched off. A single value, such as
# `mtu`, is replaced. The code of 1.2 is the same. Delete the list first: `netplan set ethernets.eth0.addresses=null`, then set
# it.
#
# Seen: the addresses and name servers after each was set, and the addresses after they were deleted and set. Needs Debian 12.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -q "netplan.io=0.106*" "libnetplan0=0.106*" libyaml-0-2 \
    python3-{commonmark,dbus,netifaces,pygments,rich,yaml} >/dev/null 2>&1
for package in *.deb; do dpkg-deb -x "$package" .; done
mkdir -p server/etc/netplan
cat > server/etc/netplan/01-network.yaml <<'YAML'
network:
  version: 2
  ethernets:
    eth0:
      addresses: [192.0.2.10/24]
      nameservers: {addresses: [192.0.2.53]}
      mtu: 1500
YAML
chmod 600 server/etc/netplan/*
libraries=$(echo "$folder"/usr/lib/*-linux-gnu)
netplan() {
    PYTHONPATH=$folder/usr/share/netplan:$folder/usr/lib/python3/dist-packages LD_LIBRARY_PATH=$libraries \
        LD_PRELOAD=$libraries/libnetplan.so.0.0 /usr/bin/python3 usr/share/netplan/netplan.script "$1" --root-dir server "$2"
}
netplan set "ethernets.eth0.addresses=[192.0.2.20/24]"
netplan set "ethernets.eth0.nameservers.addresses=[192.0.2.54]"
netplan set "ethernets.eth0.mtu=9000"
seen=$(
    for what in addresses nameservers.addresses mtu; do echo "$what:" $(netplan get "ethernets.eth0.$what" | tr -d '"-'); done
    netplan set "ethernets.eth0.addresses=null"
    netplan set "ethernets.eth0.addresses=[192.0.2.20/24]"
    echo "deleted first:" $(netplan get ethernets.eth0.addresses | tr -d '"-')
)
echo "$seen"
[[ $seen == "addresses: 192.0.2.10/24 192.0.2.20/24
nameservers.addresses: 192.0.2.53 192.0.2.54
mtu: 9000
deleted first: 192.0.2.20/24" ]]
