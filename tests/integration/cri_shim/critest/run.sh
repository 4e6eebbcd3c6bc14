#!/usr/bin/env bash
# Runs critest in namespaces of its own: nothing that it does there reaches the host, and all of it ends with this script.
# It makes shared memory, mounts and firewall rules, and it pulls from public registries, whose names lead to ours here.
set -euo pipefail
cd "$(dirname "$0")/../../../.."
[ -x "${1:-}" ] || { echo "make test SUITE=critest CRITEST=PROGRAM: build cmd/critest of kubernetes-sigs/cri-tools first"; exit 1; }
[ "$(id -u)" = 0 ] || { echo "make test SUITE=critest needs root: sudo make test SUITE=critest CRITEST=$1"; exit 1; }
# bash stays as process 1, since it collects the processes that containerd leaves.
exec unshare --mount --net --ipc --pid --fork --kill-child --mount-proc bash -c '
    ip link set lo up
    mount --make-rshared /
    .venv/bin/python -m tests.integration.cri_shim.critest.run "$@"
    exit $?' critest "$@"
