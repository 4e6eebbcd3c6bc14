#!/usr/bin/env bash
# buildah 1.43.0: `build --layers` runs a step with `--mount=from=STAGE` again each time, if that stage ends with ENV or LABEL.
#
# All steps of the mounted stage come from the cache. If the same ENV stands before the stage's last COPY, the step is cached, too.
# It affects those who mount the wheels or binaries of a builder stage: that step and all later ones are built again.
#
# Seen: in three identical builds, the step ran once with "ENV, COPY", and three times with "COPY, ENV".
# Needs root, micromamba, and Debian's package lists.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
micromamba create -qy -p "$directory/tools" -c conda-forge buildah=1.43.0 >/dev/null
apt-get -qq download busybox-static 2>/dev/null
dpkg-deb -x busybox-static*.deb package
mkdir context helpers
cp "$(find package -type f -name busybox -size +100k)" context/
echo '{"default": [{"type": "insecureAcceptAnything"}]}' >policy.json
# The host's network needs no helper, but buildah looks for one.
install -m 755 /dev/null helpers/netavark
printf '[network]\nnetwork_backend = "netavark"\n[engine]\nhelper_binaries_dir = ["%s/helpers"]\n' "$directory" >containers.conf
export CONTAINERS_CONF=$directory/containers.conf

# Prints how often the last step ran. $1 names the storage, and $2 has the steps of the mounted stage.
runs() {
  printf 'FROM scratch AS first\n%b\nFROM scratch\nCOPY busybox /\nRUN --mount=type=bind,from=first,target=/m ["/busybox", "echo", "it ran"]\n' "$2" >Dockerfile
  for _ in 1 2 3; do
    tools/bin/buildah --root "$directory/$1/root" --runroot "$directory/$1/run" --storage-driver vfs build --layers --network host \
      --signature-policy policy.json --isolation chroot --ulimit nofile=1024:1024 --ulimit nproc=4096:4096 -f Dockerfile context 2>>log
  done | grep -cx 'it ran'
}
seen="$(runs before 'ENV A=b\nCOPY busybox /'); $(runs after 'COPY busybox /\nENV A=b')"
echo "$seen"
[[ $seen == "1; 3" ]]
