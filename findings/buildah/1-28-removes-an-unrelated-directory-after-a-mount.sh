#!/usr/bin/env bash
# buildah 1.28.2 (Debian 12): after `RUN --mount=target=/tmp/app`, the image's /app is gone if buildah's storage is below /tmp.
#
# The cleanup of a mount point drops the leading directories that its path shares with the storage on the host.
# So the same Dockerfile gives different images for different --root directories, and the build succeeds.
# Rootless storage is below /home, which many Dockerfiles use for cache mounts.
#
# Seen: /app is removed with the storage in /tmp, and kept with it in /var/tmp.
# Needs root on Debian 12, with the packages that buildah depends on.
set -euo pipefail
directory=$(mktemp -d -p /tmp)
elsewhere=$(mktemp -d -p /var/tmp)
trap 'rm -rf "$directory" "$elsewhere"' EXIT
cd "$directory"
apt-get -qq download 'buildah=1.28.2*' busybox-static 2>/dev/null
for package in *.deb; do dpkg-deb -x "$package" tools; done
mkdir context
cp tools/bin/busybox context
cat > context/Dockerfile <<'DOCKERFILE'
FROM scratch
COPY busybox /busybox
COPY Dockerfile /app/
RUN --mount=type=tmpfs,target=/tmp/app ["/busybox", "true"]
RUN ["/busybox", "sh", "-c", "[ -e /app ] && echo kept || echo removed"]
DOCKERFILE

build() {
  tools/usr/bin/buildah --root "$1/root" --runroot "$1/run" --storage-driver vfs build --isolation chroot context 2>/dev/null |
    grep -x 'kept\|removed'
}
seen="$(build "$directory") $(build "$elsewhere")"
echo "$seen"
[[ $seen == "removed kept" ]]
