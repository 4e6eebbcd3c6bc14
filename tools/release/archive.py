"""A file with an image of buildah's, which `podman load`, `skiff image load` and every version of `docker load` take.

Usage: `archive.py IMAGE NAME:TAG FILE SECONDS`. It is an OCI archive with the list that older versions of Docker read,
such as 20.10. All in it was changed SECONDS after 1970, so the same image gives the same bytes. Buildah's own archives
contain the time when they were written.
"""

import json
import subprocess
import sys
import tarfile
from pathlib import Path
from tempfile import TemporaryDirectory


def blob(layout: Path, about: dict[str, str]) -> Path:
    return layout / "blobs" / about["digest"].replace(":", "/")


def main(image: str, name: str, file: str, seconds: str) -> None:
    with TemporaryDirectory() as directory, tarfile.open(file, "w") as archive:
        layout = Path(directory)
        subprocess.run(["buildah", "push", "-q", image, f"oci:{layout}:{name}"], check=True)
        manifest = json.loads(blob(layout, json.loads((layout / "index.json").read_text())["manifests"][0]).read_text())
        config, *layers = (str(blob(Path(), part)) for part in (manifest["config"], *manifest["layers"]))
        (layout / "manifest.json").write_text(json.dumps([{"Config": config, "RepoTags": [name], "Layers": layers}]))
        for path in sorted(filter(Path.is_file, layout.rglob("*"))):
            entry = tarfile.TarInfo(str(path.relative_to(layout)))
            entry.size, entry.mtime = path.stat().st_size, int(seconds)
            with path.open("rb") as content:
                archive.addfile(entry, content)


if __name__ == "__main__":
    main(*sys.argv[1:])
