#!/usr/bin/env bash
# Installs kubectl into the directory $1 (.venv/bin) for the tests, unless the host has one.
# Takes conda-forge's build if micromamba is installed, and otherwise Kubernetes' own release, from KUBECTL_RELEASES.
set -euo pipefail

target=${1:-.venv/bin}/kubectl
# The first is within the supported version skew. The second is for hosts that can only reach conda-forge.
versions=(1.37.1 1.34.3)
if [[ -x $target ]] || command -v kubectl >/dev/null; then exit 0; fi

work=$(mktemp -d "$target.XXXXXX")
trap 'rm -rf "$work"' EXIT

from_conda_forge() {
  command -v micromamba >/dev/null &&
    micromamba create -q -y -p "$(realpath "$work")/env" -c conda-forge "kubernetes-client=$version" &&
    cp "$work/env/bin/kubectl" "$work/kubectl"
}

from_release() {
  local platform url checksum
  platform=$(uname -s | tr '[:upper:]' '[:lower:]')/$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
  url=${KUBECTL_RELEASES:-https://dl.k8s.io/release}/v$version/bin/$platform/kubectl
  curl -fsSL --max-time 600 -o "$work/kubectl" "$url" &&
    checksum=$(curl -fsSL --max-time 60 "$url.sha256") &&
    echo "$checksum  $work/kubectl" | sha256sum --check --quiet &&
    chmod +x "$work/kubectl"
}

for version in "${versions[@]}"; do
  echo "setup: installing kubectl $version as $target"
  if { from_conda_forge || from_release; } && "$work/kubectl" version --client >/dev/null; then
    mv "$work/kubectl" "$target"
    exit
  fi
done
echo "setup: could not install kubectl; put one on PATH, or the tests that need it will not run" >&2
