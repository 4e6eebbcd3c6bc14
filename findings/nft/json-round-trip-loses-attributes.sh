#!/usr/bin/env bash
# nft 1.0.6 (Debian 12): a ruleset restored from its own JSON can no longer be loaded from its own text.
#
# `nft -j list ruleset` writes everything, and `nft -j -f` takes it without complaint, but it forgets the policy of a `ct timeout`,
# whose protocol family becomes another one, and `auto-merge` and `dynamic` of sets. What `nft list ruleset` then writes to
# /etc/nftables.conf is a syntax error: after the next reboot the machine has no firewall at all. Back up as text. 1.1.3 of
# Debian 13 does all of it right.
#
# Seen: which lines the way through JSON changes, and what nft says to the listing after it. Needs Debian 12, and changes the
# firewall of a network namespace of its own only.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -q "nftables=1.0.6*" "libnftables1=1.0.6*" libnftnl11 libjansson4 libedit2 libxtables12 >/dev/null 2>&1
for package in *.deb; do dpkg-deb -x "$package" .; done
cat > firewall.nft <<'NFT'
table inet web {
    set blocked {
        type ipv4_addr
        flags interval
        auto-merge
        elements = { 192.0.2.0/25, 198.51.100.0/24 }
    }
    ct timeout short {
        protocol tcp
        l3proto ip
        policy = { established: 100, close: 4 }
    }
}
NFT
cat > way.sh <<'SH'
nft() { LD_LIBRARY_PATH=$(echo usr/lib/*-linux-gnu) usr/sbin/nft "$@"; }
nft -f firewall.nft
nft list ruleset > before
nft -j list ruleset > backup.json
nft flush ruleset
nft -j -f backup.json && echo "restored"
nft list ruleset > after
diff before after | grep '^[<>]' | tr -d '\t'
nft -c -f after 2>&1 | head -1
SH
seen=$(unshare --user --map-root-user --net bash way.sh)
echo "$seen"
[[ $seen == "restored
< l3proto ip
< policy = { established : 100, close : 4 }
> l3proto inet
> policy = {  }
< auto-merge
after:5:15-15: Error: syntax error, unexpected '}', expecting string" ]]
