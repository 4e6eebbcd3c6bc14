#!/usr/bin/env bash
# mergerfs 2.33.5: a user cannot write to a bind mount with mode 0777 if its source lies in a private directory of the pool.
#
# Provisioners keep world-writable volumes in a directory with mode 0700, and bind them into containers. The kernel does not look
# above a mount. mergerfs resolves the whole path again as the calling user, and reports its failure as a missing file.
# So containers that do not run as root cannot use such a volume. Needs root.
#
# Seen: the same write through a bind mount from the disk, and from the pool.
set -euo pipefail
if [[ ${1:-} != inside ]]; then
  directory=$(mktemp -d)
  trap 'rm -rf "$directory"' EXIT
  chmod 755 "$directory"
  (cd "$directory" && apt-get download -q mergerfs=2.33.5-1 >/dev/null 2>&1 && dpkg-deb -x ./*.deb package)
  # The mounts and mergerfs end with these namespaces.
  unshare --mount --pid --fork bash "$0" inside "$directory"
  exit
fi
cd "$2"
mkdir disk pool
package/usr/bin/mergerfs -o allow_other,cache.files=partial,minfreespace=1M "$PWD/disk" "$PWD/pool"
mkdir -m 700 pool/volumes
mkdir -m 777 pool/volumes/data
seen=$(for source in disk pool; do
  mkdir "from-$source"
  mount --bind "$source/volumes/data" "from-$source"
  if LC_ALL=C setpriv --reuid=65534 touch "from-$source/$source" 2>&1; then echo "$source: written"; fi
done)
echo "$seen"
[[ $seen == "disk: written
touch: cannot touch 'from-pool/pool': No such file or directory" ]]
