#!/usr/bin/env bash
# podman 5.8.0 (the Python client): with "*" and "!src" in .dockerignore, images.build() sends no file at all.
#
# It compares each path with each line as a shell would. "!" has no meaning then, so a list of what is allowed allows nothing,
# and the build fails at its first COPY. The reverse is silent: "**/node_modules" does not match the outermost one, and
# "dist/" matches nothing, so old builds and packages for another platform get into the image. docker 7.2.0, whose interface
# it copies, and the command `podman build` read the same file as it is meant.
#
# Seen: the files that both clients send for the same folder.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile docker==7.2.0 podman==5.8.0 2>/dev/null
mkdir -p web/src web/dist web/node_modules
touch web/src/app.js web/dist/old.js web/node_modules/left.js
echo "FROM scratch" > web/Dockerfile
cat > build.py <<'PY'
import io
import pathlib
import tarfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import docker
import podman

sent = []


class Engine(BaseHTTPRequestHandler):
    """Writes down which files a build gets, and says that it failed."""

    protocol_version = "HTTP/1.1"

    def do_POST(self):
        body = b""
        if "Content-Length" in self.headers:
            body = self.rfile.read(int(self.headers["Content-Length"]))
        else:
            while size := int(self.rfile.readline(), 16):
                body += self.rfile.read(size)
                self.rfile.readline()
            self.rfile.readline()
        with tarfile.open(fileobj=io.BytesIO(body)) as files:
            sent[:] = sorted(one.name for one in files if one.isfile() and one.name.endswith(".js"))
        self.send_response(500)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Engine)
threading.Thread(target=server.serve_forever, daemon=True).start()
url = f"tcp://127.0.0.1:{server.server_port}"
clients = {"docker": docker.DockerClient(base_url=url, version="1.44"), "podman": podman.PodmanClient(base_url=url)}
for lines in ("*\n!src\n", "**/node_modules\ndist/\n"):
    pathlib.Path("web/.dockerignore").write_text(lines)
    for name, client in clients.items():
        try:
            client.images.build(path="web", dockerfile="Dockerfile")
        except (docker.errors.APIError, podman.errors.APIError):
            print(f"{' '.join(lines.split())}: {name} sends", *sent or ["nothing"])
PY
seen=$(no_proxy=127.0.0.1 venv/bin/python build.py)
echo "$seen"
[[ $seen == "* !src: docker sends src/app.js
* !src: podman sends nothing
**/node_modules dist/: docker sends src/app.js
**/node_modules dist/: podman sends dist/old.js node_modules/left.js src/app.js" ]]
