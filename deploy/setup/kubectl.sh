#!/usr/bin/env bash
# Gives the tests a kubectl within the supported version skew, one minor release, or else the nearest one available.
# It goes into the directory $1, which belongs to this script and which the tests put first on PATH. The host's stays.
# Takes Kubernetes' own release from KUBECTL_RELEASES, or else conda-forge's build if micromamba is installed.
set -euo pipefail

directory=${1:-.venv/kubectl}
target=$directory/kubectl
# The first is of the release that skiff implements. The second is for hosts that can only reach conda-forge.
versions=(1.37.1 1.34.3)
release=${versions[0]%.*}
unusable=999

# Prints the version of the binary $1, or nothing.
version_of() {
  "$1" version --client --output=json 2>/dev/null | sed -nE 's/.*"gitVersion": *"v(1\.[0-9]+[^"]*)".*/\1/p' || true
}

# Prints by how many minor releases the version $1 differs from skiff's.
skew() {
  [[ $1 =~ ^1\.([0-9]+) ]] || { echo $unusable; return; }
  local difference=$((BASH_REMATCH[1] - ${release#1.}))
  echo "${difference#-}"
}

best=$(version_of "$target")
host=
while read -r path; do
  # Inside a suite, PATH begins with our own directory. The wrapper of `make up` would report that kubectl, or skiffctl.
  if [[ $path -ef $target ]] || grep -qsxI "# skiff's kubectl wrapper" "$path"; then continue; fi
  host=$(version_of "$path")
  break
done < <(type -ap kubectl)
if (($(skew "$host") <= 1 || $(skew "$host") <= $(skew "$best"))); then
  rm -f "$target"
  best=$host
fi
if (($(skew "$best") <= 1)); then exit 0; fi

mkdir -p "$directory"
work=$(mktemp -d "$target.XXXXXX")
trap 'rm -rf "$work"' EXIT

from_conda_forge() {
  command -v micromamba >/dev/null &&
    timeout 600 micromamba create -q -y -p "$(realpath "$work")/env" -c conda-forge "kubernetes-client=$version" &&
    cp "$work/env/bin/kubectl" "$work/kubectl"
}

from_release() {
  local platform url checksum
  platform=$(uname -s | tr '[:upper:]' '[:lower:]')/$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
  url=${KUBECTL_RELEASES:-https://dl.k8s.io/release}/v$version/bin/$platform/kubectl
  curl -fsSL --connect-timeout 5 --max-time 600 -o "$work/kubectl" "$url" &&
    checksum=$(curl -fsSL --max-time 60 "$url.sha256") &&
    echo "$checksum  $work/kubectl" | sha256sum --check --quiet &&
    chmod +x "$work/kubectl"
}

# Every `make test` runs this, so failed downloads are repeated only once a day.
log=$directory/download.log
if [[ -z $best || -z $(find "$log" -mtime -1 2>/dev/null) ]]; then
  for version in "${versions[@]}"; do
    (($(skew "$version") < $(skew "$best"))) || continue
    if { from_release || from_conda_forge; } >&2 && [[ $(version_of "$work/kubectl") == "$version"* ]]; then
      mv "$work/kubectl" "$target"
      best=$version
      echo "setup: installed kubectl $version as $target"
    fi
  done 2>"$work/log"
  mv "$work/log" "$log"
fi

if [[ -z $best ]]; then
  echo "setup: could not install kubectl (see $log); put one on PATH, or the tests that need it will not run" >&2
elif (($(skew "$best") > 1)); then
  echo "setup: the tests use kubectl $best, which is outside the version skew of Kubernetes $release;" \
    "put kubectl $release on PATH, or read and delete $log to download again" >&2
fi
