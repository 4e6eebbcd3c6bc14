#!/usr/bin/env bash
# compose.sh up|down|status LAB: a cluster of several nodes in containers. `make lab-up` and its neighbours call it.
# LAB is one of single, workers (or small), stacked, external, full, etcd; README.md describes them.
#
# WORKERS=2        how many workers, instead of the lab's own number
# LAB_BASE=IMAGE   base of the node image; else debian:bookworm-slim where it can be pulled, else one of debootstrap
# LAB_PORT=16443   port of this host's loopback that leads to the apiserver
# LAB_NET=10.91.7  first three numbers of the nodes' network
set -euo pipefail
cd "$(dirname "$0")/../.."

action=${1:-} lab=${2:-workers}
[[ $lab == small ]] && lab=workers
work=build/lab
lab_file=$work/$lab.json
node_image=skiff.local/node

say() { printf '%6s s  %s\n' "$SECONDS" "$1"; }
fail() { echo "lab: $1" >&2; exit 1; }

describe() { python3 -m tools.lab.compose_file "$lab" "${WORKERS:-}" "$@"; }
hosts=$(describe --hosts) || exit 1

if docker compose version >/dev/null 2>&1; then compose=(docker compose); else compose=(docker-compose); fi
compose+=(-p "skiff-$lab" -f "$lab_file")
# `privileged` asks for all capabilities: where one of them cannot be had, the container does not start.
confined=()
if ((!(16#$(awk '/^CapBnd/ { print $2 }' /proc/self/status) >> 24 & 1))); then confined=(--unprivileged); fi

need() { command -v "$1" >/dev/null 2>&1 || fail "$1 is missing; apt-get install $2"; }

inside() {
  local node=$1
  shift
  "${compose[@]}" exec -T "$node" "$@"
}

base_image() {
  if [[ -n ${LAB_BASE:-} ]]; then
    echo "$LAB_BASE"
  elif docker image inspect debian:bookworm-slim >/dev/null 2>&1 ||
    timeout 30 docker pull -q debian:bookworm-slim >/dev/null 2>&1; then
    echo debian:bookworm-slim
  else
    if ! docker image inspect skiff.local/base:bookworm >/dev/null 2>&1; then
      say "no base image can be pulled: making one with debootstrap (a few minutes, once)" >&2
      bash deploy/images/base.sh "$(dpkg --print-architecture)" | docker import - skiff.local/base:bookworm >/dev/null
    fi
    echo skiff.local/base:bookworm
  fi
}

# Where this host's Python is the image's (3.11), its pip, with its own settings, fetches the wheels once.
wheels() {
  local stamp
  stamp=$(sha256sum requirements/runtime.txt | cut -d ' ' -f 1)
  [[ -e build/wheels/.$stamp ]] && return
  rm -rf build/wheels build/wheels.part
  .venv/bin/python -c 'import sys; sys.exit(sys.version_info[:2] != (3, 11))' 2>/dev/null || return 0
  say "fetching Python wheels (once)"
  if .venv/bin/python -m pip download -q --no-deps --only-binary=:all: --require-hashes -r requirements/runtime.txt \
    -d build/wheels.part >"$work/wheels.log" 2>&1; then
    touch "build/wheels.part/.$stamp" && mv build/wheels.part build/wheels
  fi
}

build() {
  local base
  mkdir -p "$work"
  base=$(base_image)
  wheels
  rm -rf build/node
  .venv/bin/python -m pip wheel -q --disable-pip-version-check --no-deps --no-build-isolation -w build/node . &&
    rm -rf build/lib build/bdist.*
  say "building $node_image on $base"
  docker build -q --network=host --build-arg "BASE=$base" -t "$node_image" -f deploy/images/node/Dockerfile . \
    >"$work/build.log" 2>&1 || { tail -n 20 "$work/build.log" >&2; fail "the image was not built; see $work/build.log"; }
}

await_control_plane() {
  local count
  for ((count = 0; count < 240; count++)); do
    inside "$first" skiff status >/dev/null 2>&1 && inside "$first" skiff token list >/dev/null 2>&1 && return
    sleep 1
  done
  "${compose[@]}" logs --tail=20 "$first" >&2
  fail "the control plane did not become ready"
}

# Hosts whose names begin with $1, in their order.
named() { awk -v begin="$1" 'index($1, begin) == 1 { print $1 }' <<<"$hosts"; }

# On a busy host, `skiff join` can time out after it has joined. Without settings, it has not joined.
wait_again() {
  inside "$1" sh -c 'test -e /var/lib/skiff/cluster.json && skiff up --no-kubeconfig' >>"$work/$1.log" 2>&1
}

# The hosts named after the words of `skiff token create` run what it prints, with those words.
join_all() {
  local flags=$1 more=$2 command host
  shift 2
  (($#)) || return 0
  # shellcheck disable=SC2086  # the words are meant
  command=$(inside "$first" skiff token create --ttl 1h --description "lab $lab" $flags)
  for host in "$@"; do
    # shellcheck disable=SC2086
    inside "$host" ${command%$'\r'} $more >"$work/$host.log" 2>&1 || wait_again "$host" ||
      { cat "$work/$host.log" >&2; fail "$host did not join"; }
    say "$host has joined"
  done
}

# Certificates for external etcd members.
certificates() {
  local addresses
  mapfile -t addresses < <(awk '$1 ~ /^store-/ { print $2 }' <<<"$hosts")
  ((${#addresses[@]})) || return 0
  .venv/bin/skiff certs etcd "$work/certificates" "${addresses[@]}" >/dev/null
}

up() {
  need docker "docker.io, or do without: make lab-up HOSTS=namespaces"
  docker info >/dev/null 2>&1 || fail "the docker engine is not responding; start it (systemctl start docker) and try again"
  "${compose[@]}" version >/dev/null 2>&1 || fail "docker compose is missing; apt-get install docker-compose"
  build
  describe "${confined[@]}" >"$lab_file"
  certificates
  "${compose[@]}" up -d >"$work/compose.log" 2>&1 ||
    { tail -n 20 "$work/compose.log" >&2; fail "the containers did not start; see $work/compose.log"; }
  say "$(wc -l <<<"$hosts") containers run"
  local first control_planes workers
  mapfile -t control_planes < <(named cp-)
  mapfile -t workers < <(named worker-)
  first=${control_planes[0]:-control-plane}
  await_control_plane
  say "the control plane is ready"
  join_all --control-plane --no-pods "${control_planes[@]:1}"
  join_all "" "" "${workers[@]}"
  inside "$first" cat /var/lib/skiff/kubeconfig/admin.conf |
    sed -E "s#server: https://.*#server: https://127.0.0.1:${LAB_PORT:-16443}#" >"$work/kubeconfig"
  chmod 600 "$work/kubeconfig"
  cat <<TEXT

The lab is up. Try:
  export KUBECONFIG=$PWD/$work/kubeconfig
  kubectl get nodes -o wide
  kubectl apply -f deploy/samples/hello.yaml && kubectl get pods -o wide
  ${compose[*]} stop HOST     # one of: $(cut -d ' ' -f 1 <<<"$hosts" | paste -sd ' ')
  make lab-down LAB=$lab
TEXT
}

down() {
  [[ -e $lab_file ]] || fail "the lab $lab is not up"
  "${compose[@]}" down -v --remove-orphans
  rm -rf "$work/kubeconfig" "$work/certificates" "$lab_file"
}

case $action in
  up) up ;;
  down) down ;;
  status) "${compose[@]}" ps ;;
  *) fail "usage: compose.sh up|down|status LAB" ;;
esac
