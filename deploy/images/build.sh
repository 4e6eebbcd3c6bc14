#!/usr/bin/env bash
# build.sh [docker|podman]: builds the node image skiff.local/node from this clone, for `skiff cluster`.
# LAB_BASE names the base image. The default is debian:bookworm-slim if it can be pulled, else one from debootstrap.
set -euo pipefail
cd "$(dirname "$0")/../.."
engine=${1:-docker}
work=build/lab
node_image=skiff.local/node

say() { printf '%6s s  %s\n' "$SECONDS" "$1"; }
fail() { echo "node-image: $1" >&2; exit 1; }

base_image() {
  if [[ -n ${LAB_BASE:-} ]]; then
    echo "$LAB_BASE"
  elif "$engine" image inspect docker.io/library/debian:bookworm-slim >/dev/null 2>&1 ||
    timeout 30 "$engine" pull -q docker.io/library/debian:bookworm-slim >/dev/null 2>&1; then
    echo docker.io/library/debian:bookworm-slim
  else
    if ! "$engine" image inspect skiff.local/base:bookworm >/dev/null 2>&1; then
      say "no base image can be pulled: making one with debootstrap (a few minutes, once)" >&2
      bash deploy/images/base.sh "$(dpkg --print-architecture)" | "$engine" import - skiff.local/base:bookworm >/dev/null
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
  "$engine" build -q --network=host --build-arg "BASE=$base" --build-arg WHEEL=prebuilt -t "$node_image" \
    -f deploy/images/node/Dockerfile . >"$work/build.log" 2>&1 || { tail -n 20 "$work/build.log" >&2; fail "the image was not built; see $work/build.log"; }
}

"$engine" info >/dev/null 2>&1 || fail "$engine does not respond; start it, or set ENGINE to docker or podman"
build
say "built $node_image"
