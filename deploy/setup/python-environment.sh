#!/usr/bin/env bash
# Build .venv from the hash-checked requirements, and install the project in place.
# `python-environment.sh runtime` leaves out what only tests and checks need; a later run without it adds that.
set -euo pipefail
cd "$(dirname "$0")/../.."

requirements=(requirements/runtime.txt)
[[ ${1:-} == runtime ]] || requirements+=(requirements/dev.txt)

# Distributions build their Python with profile optimisation: it runs about a fifth faster than one built from source
# as it comes, which pyenv puts first on PATH.
python=python3
if /usr/bin/python3 -c 'import ensurepip, sys, venv; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; then
  python=/usr/bin/python3
fi
python=${SKIFF_PYTHON:-$python}
if ! "$python" -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; then
  echo "setup: $python is missing or older than 3.11; install Python 3.11 or set SKIFF_PYTHON" >&2
  exit 1
fi
if ! "$python" -c 'import ensurepip, venv' 2>/dev/null; then
  if [[ $(id -u) -eq 0 ]] && command -v apt-get >/dev/null 2>&1; then
    echo "setup: installing python3-venv"
    # `make up` runs system-packages.sh at the same time, and apt-get cannot run twice.
    install -d -m 700 /run/skiff-locks
    flock /run/skiff-locks/setup.lock bash -c 'apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq python3-venv' >/dev/null
  else
    echo "setup: $python lacks the venv module; install python3-venv" >&2
    exit 1
  fi
fi
if ! bash deploy/setup/check-environment.sh; then
  [[ ! -e .venv ]] || echo "setup: .venv is incomplete, or was built for another Python or directory; rebuilding it"
  "$python" -m venv --clear .venv
fi

install() {
  .venv/bin/python -m pip install --disable-pip-version-check --no-deps --no-compile "$@" 2>&1
}

# Condenses pip's normal output into progress lines, and passes everything else through.
total=$(cat "${requirements[@]}" | grep -o '^[^ #]*==' | sort -u | wc -l)
progress() {
  local line count=0
  while IFS= read -r line; do
    case $line in
      Collecting\ * | Processing\ *)
        count=$((count + 1))
        ((count % 25)) || echo "setup: $count of $total packages fetched"
        ;;
      Installing\ collected*) echo "setup: unpacking them" ;;
      '' | ' '* | Looking\ in* | Requirement\ already* | Ignoring* | Downloading* | Using\ cached* | Successfully* | WARNING:\ Location*) ;;
      *) echo "$line" ;;
    esac
  done
}

echo "setup: installing $total Python packages into .venv"
# The requirements are complete, so nothing is resolved: what somebody releases tomorrow changes nothing here.
install --require-hashes "${requirements[@]/#/--requirement=}" | progress
# A package of 17,000 files, of which setup.py reads one: it is read as a wheel, without unpacking it.
wheels=$(mktemp -d)
trap 'rm -rf "$wheels"' EXIT
.venv/bin/python -m pip download --quiet --disable-pip-version-check --no-deps --require-hashes --dest "$wheels" \
  -r requirements/build.txt 2>&1 | progress
install --quiet --no-index "$wheels"/setuptools-*.whl
PYTHONPATH=$(echo "$wheels"/kubernetes_validate-*.whl) install --quiet --no-build-isolation -e . | progress
# pip's scripts would only say "No module named skiff" after an upgrade of the system's Python.
.venv/bin/python deploy/setup/guard_scripts.py .venv/bin/skiff .venv/bin/skiffctl
.venv/bin/python -m compileall -q -j 0 -x '^\./build/|/tests/|/site-packages/(pip|setuptools)/' .
touch .venv/.runtime
[[ ${1:-} == runtime ]] || touch .venv/.ready
echo "setup: .venv ready"
