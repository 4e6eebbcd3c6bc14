#!/usr/bin/env bash
# docker-squash 1.2.2 (makes one layer of many): a file vanishes from the image if a later layer deletes its other name.
#
# pnpm, uv and conda link what they install to their cache where they can, instead of copying it. `RUN uv sync`, then `RUN rm -r
# /root/.cache`, leaves the program whole, and is just what people squash images for. But docker-squash leaves out each link whose
# first name is gone, so the modules are missing in production, and only those that come after /root in the alphabet. If the first
# name was changed instead, the other one gets the new text too: the copy of a setting from before is one no more. It says nothing
# of both. Delete the cache in the layer that filled it, or let a build with several stages copy the result.
#
# Seen: the files of an image of two layers, as a container of it has them, and after squashing. A class takes the place of
# Docker.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q docker-squash==1.2.2 2>/dev/null
mkdir -p 1/{etc,root/.cache/uv,srv/shop/.venv} 2/{etc,root} image/{1,2}
echo 'pay = "by card"' > 1/root/.cache/uv/pay.py
ln 1/root/.cache/uv/pay.py 1/srv/shop/.venv/pay.py
echo 'debug = no' > 1/etc/shop.conf
ln 1/etc/shop.conf 1/etc/shop.conf.before
echo 'debug = yes' > 2/etc/shop.conf
touch 2/root/.wh..cache # Docker's way to write down that /root/.cache was deleted
for layer in 1 2; do
  tar -C $layer --sort=name -cf image/$layer/layer.tar etc root $([[ $layer == 2 ]] || echo srv)
  echo '{"config": {}}' > image/$layer/json
done
cat > squash.py <<'PY'
import io
import json
import logging
import tarfile

from docker_squash.squash import Squash


class Docker:
    def version(self):
        return {"Version": "28.0", "ApiVersion": "1.48"}

    def inspect_image(self, name):
        return {"Id": "sha256:shop"}

    def history(self, name):
        return [{"Id": "sha256:shop"}, {"Id": "<missing>"}]

    def get_image(self, name):
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.add("image", "")
        return [archive.getvalue()]


def show(name, layers):
    files = {}
    for layer in layers:
        with tarfile.open(fileobj=layer) as tar:
            for member in tar:
                folder, _, deleted = member.name.partition(".wh.")
                if deleted:
                    files = {path: text for path, text in files.items() if not path.startswith(folder + deleted)}
                elif not member.isdir():
                    files[member.name] = tar.extractfile(member).read().decode().strip()
    print(f"{name}:", *(f"/{path}: {text}" for path, text in sorted(files.items())), sep="\n  ")


config = {"config": {}, "history": [{}, {}], "rootfs": {"type": "layers", "diff_ids": ["sha256:1", "sha256:2"]}}
with open("image/config.json", "w") as file:
    json.dump(config, file)
with open("image/manifest.json", "w") as file:
    json.dump([{"Config": "config.json", "RepoTags": None, "Layers": ["1/layer.tar", "2/layer.tar"]}], file)
show("before", [open(f"image/{layer}/layer.tar", "rb") for layer in (1, 2)])
Squash(logging.getLogger(), "shop", docker=Docker(), output_path="squashed.tar", load_image=False).run()
with tarfile.open("squashed.tar") as tar:
    show("squashed", [tar.extractfile(name) for name in json.load(tar.extractfile("manifest.json"))[0]["Layers"]])
PY
seen=$(venv/bin/python -W ignore squash.py)
echo "$seen"
[[ $seen == "before:
  /etc/shop.conf: debug = yes
  /etc/shop.conf.before: debug = no
  /srv/shop/.venv/pay.py: pay = \"by card\"
squashed:
  /etc/shop.conf: debug = yes
  /etc/shop.conf.before: debug = yes" ]]
