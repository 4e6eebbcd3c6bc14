#!/usr/bin/env bash
# kube-proxy 1.34.3 in nftables mode, nft 1.0.6: without /etc/protocols, a restart disconnects the existing Services.
#
# At startup, kube-proxy lists its maps and compares their keys, as text, with the desired ones. Without /etc/protocols, nft prints
# `10.0.0.1 . 6 . 443` for `10.0.0.1 . tcp . 443`. So kube-proxy adds the second and deletes the first, which are the same element.
# The transaction succeeds and /healthz returns 200. The next restart finds an empty map and fills it again.
# This affects minimal images and hosts: Debian's nftables only recommends netbase, the package with that file. Install it.
#
# Seen: whether Service `kubernetes` is in the map and reachable after each of three starts, with and without the file. Needs root,
# micromamba and Debian 12. Runs in its own network and mount namespaces, where /proc/sys is read-only.
set -euo pipefail
if [[ ${1-} != isolated ]]; then
    script=$(realpath "$0")
    directory=$(mktemp -d)
    trap 'rm -rf "$directory"' EXIT
    cd "$directory"
    micromamba create -y -q -p "$PWD/server" --override-channels -c conda-forge \
        kubernetes-server=1.34.3 kubernetes-node=1.34.3 etcd=3.4.16 >/dev/null
    apt-get download -q "nftables=1.0.6*" "libnftables1=1.0.6*" libnftnl11 libjansson4 libedit2 libxtables12 netbase &>/dev/null
    for package in *.deb; do dpkg-deb -x "$package" .; done
    unshare --net --mount bash "$script" isolated
    exit
fi

trap 'set +eu; exec 2>/dev/null; kill -9 $(jobs -p); wait' EXIT
export PATH=$PWD/server/bin:$PWD/usr/sbin:$PATH LD_LIBRARY_PATH=$PWD/usr/lib/$(uname -m)-linux-gnu no_proxy='*'
mount --bind -o ro /proc/sys /proc/sys
ip link set lo up
ip address add 192.0.2.1/32 dev lo
ip route add default dev lo src 192.0.2.1

request() { curl -sfk -m 3 -H 'Authorization: Bearer token' "$@"; }
wait_for() { # URL, a pattern for its response
    for _ in {1..240}; do
        if request "$1" | grep "$2" >/dev/null; then return; fi
        sleep 0.5
    done
    tail ./*.log >&2
    return 1
}

etcd --data-dir data &>etcd.log &
echo token,admin,1,system:masters >users
openssl genrsa -out key 2048 2>/dev/null
kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address 192.0.2.1 --cert-dir certificates \
    --service-cluster-ip-range 10.0.0.0/24 --token-auth-file users --service-account-issuer test \
    --service-account-key-file key --service-account-signing-key-file key &>apiserver.log &
server=https://192.0.2.1:6443
wait_for $server/apis/discovery.k8s.io/v1/endpointslices 192.0.2.1
request $server/api/v1/nodes -o /dev/null --json '{"metadata": {"name": "node"},
    "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]}}'
cat >config <<YAML
clusters: [{name: test, cluster: {server: "$server", insecure-skip-tls-verify: true}}]
users: [{name: admin, user: {token: token}}]
contexts: [{name: test, context: {cluster: test, user: admin}}]
current-context: test
YAML

# Only kube-proxy sees ./etc as /etc. The zeros keep it from changing conntrack settings, some of which are machine-wide.
for protocols in with without; do
    [[ $protocols == with ]] || rm etc/protocols
    nft flush ruleset
    for start in 1 2 3; do
        unshare --mount sh -c 'mount --bind etc /etc && exec "$@"' - \
            kube-proxy --kubeconfig config --hostname-override node --proxy-mode nftables --conntrack-max-per-core 0 \
            --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 &>proxy.log &
        proxy=$!
        wait_for http://127.0.0.1:10249/metrics '^kubeproxy_sync_proxy_rules_last_timestamp_seconds.*IPv4.* [1-9]'
        elements=$(nft list map ip kube-proxy service-ips | grep -c goto || true)
        request https://10.0.0.1/version -o /dev/null && service=reachable || service=unreachable
        health=$(request http://127.0.0.1:10256/healthz -o /dev/null -w '%{http_code}')
        echo "$protocols /etc/protocols, start $start: $elements in the map, $service, healthz $health" | tee -a seen
        kill $proxy
        wait $proxy || true
    done
done
[[ $(<seen) == "with /etc/protocols, start 1: 1 in the map, reachable, healthz 200
with /etc/protocols, start 2: 1 in the map, reachable, healthz 200
with /etc/protocols, start 3: 1 in the map, reachable, healthz 200
without /etc/protocols, start 1: 1 in the map, reachable, healthz 200
without /etc/protocols, start 2: 0 in the map, unreachable, healthz 200
without /etc/protocols, start 3: 1 in the map, reachable, healthz 200" ]]
