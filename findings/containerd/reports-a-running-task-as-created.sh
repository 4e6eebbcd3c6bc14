#!/usr/bin/env bash
# containerd 1.6.20 (Debian 12): if it is killed just as a container starts, it calls that container CREATED as long as it runs.
#
# With its connection to containerd, the containerd-shim ends the `runc start` that it waits for, and counts the start as failed,
# although runc has already let the process go. After the restart the task is CREATED, while it works and runc calls it running. A
# client that takes CREATED for "never began", and makes a new container, has the work done twice. Start the task again instead:
# only the words of that error tell the truth. The moment is short, so here runc is slow to end, as on a busy host.
#
# Seen: what containerd and runc say of the same container, and whether it goes on working. Needs Debian 12 and root.
set -euo pipefail
folder=$(mktemp -d)
name=$(basename "$folder" | tr -d .)
ctr() { "$folder/usr/bin/ctr" --address "$folder/socket" --namespace "$name" "$@"; }
end() {
    set +e
    ctr tasks delete --force work >/dev/null 2>&1
    kill "$daemon" && wait "$daemon"
    rmdir /sys/fs/cgroup/"$name" /sys/fs/cgroup/*/"$name" 2>/dev/null
    rm -rf "$folder"
}
trap end EXIT
cd "$folder"
apt-get download -q "containerd=1.6.20*" "runc=1.1.5*" "busybox-static=1:1.35*" >/dev/null 2>&1
for package in *.deb; do dpkg-deb -x "$package" .; done
export PATH=$folder/usr/bin:$folder/usr/sbin:$PATH
mkdir -p image/bin
cp bin/busybox image/bin/
printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n' > config.toml
cat > slow-runc <<SH
#!/bin/sh
runc "\$@" || exit
case " \$* " in *" start "*) touch $folder/begun; sleep 2; esac
SH
chmod +x slow-runc
begin() {
    containerd --config config.toml --root "$folder/root" --state "$folder/state" --address "$folder/socket" 2>/dev/null &
    daemon=$!
    for _ in $(seq 100); do ctr version >/dev/null 2>&1 && return; sleep 0.1; done
}

begin
ctr run --detach --null-io --runc-binary "$folder/slow-runc" --runc-root "$folder/runc" --rootfs "$folder/image" work \
    /bin/busybox sh -c 'while echo >> /done; do /bin/busybox sleep 0.1; done' 2>/dev/null &
client=$!
for _ in $(seq 1000); do [[ -e begun ]] && break; sleep 0.02; done
kill -9 "$client" "$daemon"
wait "$client" "$daemon" 2>/dev/null || true
begin
sleep 3
before=$(wc -l < image/done)
sleep 2
seen="containerd: $(ctr tasks list | awk '$1 == "work" {print $3}')
runc: $(runc --root "runc/$name" list | awk '$1 == "work" {print $3}')
works: $( (($(wc -l < image/done) > before)) && echo yes || echo no)"
echo "$seen"
[[ $seen == "containerd: CREATED
runc: running
works: yes" ]]
