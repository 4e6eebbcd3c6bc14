#!/usr/bin/env bash
# crane 0.21.6 (changes images in a registry): `mutate shop:1 --label team=lamps` leaves the nodes with ARM processors no shop:1.
#
# shop:1 is a list of two images, one for each kind of processor. The help says that crane works with all platforms, and that it
# changes no tag unless `--tag` is given. In fact it takes the image for amd64 alone, adds the label, and puts it in the place of
# the whole list. Nobody notices until a pod moves to an ARM node. `crane append`, which adds files, loses the other platforms,
# too; `flatten` keeps them. Change each platform's image with `--repo`, which does leave the tag alone, and make a list of them,
# as below.
#
# Seen: the platforms of shop:1 at first, after `flatten`, after the longer way, and after the label.
set -euo pipefail
folder=$(mktemp -d)
trap 'set +eu; kill "$server" 2>/dev/null; rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tool" -c conda-forge crane=0.21.6 >/dev/null 2>&1
tool/bin/crane registry serve --address localhost:0 2>log &
server=$!
until port=$(grep -o '[0-9]*$' log); do sleep 0.1; done
shop=localhost:$port/shop
crane() { tool/bin/crane "$@" 2>/dev/null; }
show() {
    local found=$(crane manifest "$shop:1"; crane config "$shop:1")
    echo "$1: $(grep -o '"architecture":"[a-z0-9]*"' <<< "$found" | cut -d'"' -f4 | sort -u | xargs)"
}

echo "<h1>Lamps</h1>" > index.html
tar -cf site.tar index.html
crane append --oci-empty-base --new_layer site.tar --new_tag "$shop:site" >/dev/null
amd=$(crane mutate "$shop:site" --repo "$shop" --set-platform linux/amd64)
arm=$(crane mutate "$shop:site" --repo "$shop" --set-platform linux/arm64)
crane index append -m "$amd" -m "$arm" --tag "$shop:1" >/dev/null
{
    show "at first"
    crane flatten "$shop:1" --tag "$shop:1" >/dev/null
    show "flattened"
    amd=$(crane mutate "$shop:1" --repo "$shop" --platform linux/amd64 --label team=lamps)
    arm=$(crane mutate "$shop:1" --repo "$shop" --platform linux/arm64 --label team=lamps)
    crane index append -m "$amd" -m "$arm" --tag "$shop:1" >/dev/null
    show "the longer way"
    crane mutate "$shop:1" --label team=lamps >/dev/null
    show "with a label"
} > seen
cat seen
[[ $(<seen) == "at first: amd64 arm64
flattened: amd64 arm64
the longer way: amd64 arm64
with a label: amd64" ]]
