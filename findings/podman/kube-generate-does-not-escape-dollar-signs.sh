#!/usr/bin/env bash
# podman 5.8.2: a container that writes its process number into a file writes "$" there, after `podman kube generate` and `play`.
#
# In a pod's YAML, `$$` stands for one `$`, and `$(NAME)` for the value of a variable. `kube generate` copies the command as is,
# so it means something else when Podman or Kubernetes reads it. `echo $$ > /run/shop.pid` becomes `echo $ > /run/shop.pid`, and
# whoever stops the shop by that file finds no number. Kubernetes does the same to variables: the password "lamp$$2026" loses a
# dollar. Write each `$$` in the new file twice, `$$$$`.
#
# Seen: the command of a container, and that of the container that its own YAML makes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/podman" -c conda-forge podman=5.8.2 >/dev/null 2>&1
apt-get download -q catatonit netavark >/dev/null 2>&1
for package in *.deb; do dpkg-deb -x "$package" .; done
cat > containers.conf <<CONF
[engine]
helper_binaries_dir = ["$folder/usr/bin", "$folder/usr/lib/podman", "$folder/podman/bin"]
runtime = "$folder/podman/bin/runc"
conmon_path = ["$folder/podman/bin/conmon"]
cgroup_manager = "cgroupfs"
events_logger = "none"
lock_type = "file"
[network]
network_config_dir = "$folder/networks"
CONF
echo '{"default": [{"type": "insecureAcceptAnything"}]}' > policy.json
export CONTAINERS_CONF="$folder/containers.conf" PATH="$folder/usr/bin:$PATH" TMPDIR="$folder"
podman() {
    "$folder/podman/bin/podman" --root "$folder/root" --runroot "$folder/run" --tmpdir "$folder/tmp" --storage-driver vfs "$@"
}
mkdir empty
tar -C empty -c . | podman import --signature-policy policy.json - localhost/empty:1 >/dev/null 2>&1
podman create --name shop localhost/empty:1 sh -c 'echo $$ > /run/shop.pid; exec shop' >/dev/null 2>&1
podman kube generate shop -f shop.yaml 2>/dev/null
podman kube play --start=false shop.yaml >/dev/null 2>&1
seen=$(for container in shop shop-pod-shop; do
    echo "$container: $(podman inspect "$container" --format '{{join .Args " "}}' 2>/dev/null)"
done)
echo "$seen"
[[ $seen == 'shop: -c echo $$ > /run/shop.pid; exec shop
shop-pod-shop: -c echo $ > /run/shop.pid; exec shop' ]]
