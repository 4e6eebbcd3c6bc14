#!/usr/bin/env bash
# uml-kernel.sh FILE: builds User-Mode Linux from Debian's source package, since Debian's binary lacks parts of nftables.
# The source is that of the backports: the seccomp mode, which is much faster than ptrace, came with Linux 6.16.
set -euo pipefail
output=$1 work=$1.build
cd "$(dirname "$0")/../.."
options=$(sed 's/#.*//' tests/vm/uml.options)
bash deploy/setup/system-packages.sh only gcc=gcc make=make flex=flex bison=bison bc=bc xz=xz-utils
mkdir -p "$work/lists/partial" "$work/source"
cd "$work"

if [[ ! -e unpacked ]]; then # An interrupted build goes on where it was.
  keyring=/usr/share/keyrings/debian-archive-keyring.gpg
  echo "deb [signed-by=$keyring] ${MIRROR:-http://deb.debian.org/debian} trixie-backports main" >sources.list
  apt=(-q -o Dir::Etc::SourceList="$PWD/sources.list" -o Dir::Etc::SourceParts=- -o Dir::State::Lists="$PWD/lists"
    -o Dir::Cache="$PWD" -o Dir::State::status=/dev/null)
  apt-get "${apt[@]}" update
  # The oldest series on offer has had the most fixes.
  package=$(apt-cache "${apt[@]}" pkgnames linux-source- | sort -V | sed -n 1p)
  apt-get "${apt[@]}" download "$package"
  dpkg-deb --fsys-tarfile "$package"_*.deb | tar -xO "./usr/src/$package.tar.xz" | tar -xJ --strip-components=1 -C source
  touch unpacked
fi

printf 'CONFIG_%s=y\n' $options >wanted.config
make -s -C source ARCH=um KCONFIG_ALLCONFIG="$PWD/wanted.config" allnoconfig
if grep -vxFf source/.config wanted.config >&2; then
  echo "test-vm: this kernel does not take the options above; update tests/vm/uml.options" >&2
  exit 1
fi
make -s -C source ARCH=um -j "$(nproc)" linux
mv source/linux "$output"
[[ -n ${KEEP:-} ]] || rm -r "$work"
