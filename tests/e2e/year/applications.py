"""The owner's applications, and their clients. Each stores records by key, and acknowledges them once they are durable.

They share one image, which only the cluster and its backups have. PostgreSQL's binaries are mounted from TOOLS.
"""

import hashlib
import os
import re
import shutil
import sqlite3
import subprocess
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Literal

from cri_shim.images.builtin_images import toolbox_entries
from cri_shim.images.image_build import LayerFileEntry, build_image, oci_archive
from tests.e2e.databases import TOOLS, run_on_postgres_volume

IMAGE = "skiff.local/year:1"
PROJECT = "/srv/recipes"
REQUEST_TIMEOUT = 30
_CREATE = "create table if not exists records (name text primary key, digest text)"
_SELECT = "select digest || ' ' || name from records"
_SCRIPTS = {
    "/start/files": "exec web 8080",
    "/start/sqlite": f"""
        sqlite3 /data/app.db 'pragma journal_mode=wal; {_CREATE}'
        sqlite3 /data/app.db "$MIGRATION;" || echo already migrated
        exec web 8080""",
    "/start/postgres": f"""
        if [ ! -d /data/pg ]; then
          rm -rf /data/new
          initdb --no-sync --wal-segsize=1 -U postgres /data/new
          echo 'host all all all trust' >> /data/new/pg_hba.conf
          echo '{_CREATE}' | postgres --single -D /data/new postgres
          sync; mv /data/new /data/pg; sync
        fi
        exec postgres -D /data/pg -k /tmp -h '*' -p 8080 -c min_wal_size=2MB -c shared_buffers=16MB""",
    "/www/cgi-bin/files": r"""
        printf 'Content-Type: text/plain\r\n\r\n'
        cd /data
        if [ $REQUEST_METHOD = GET ]; then find . -type f -exec sha256sum {} +
        else head -c $CONTENT_LENGTH | dd of=$QUERY_STRING bs=64k conv=fsync 2> /dev/null; fi
        echo done""",
    "/www/cgi-bin/sqlite": rf"""
        printf 'Content-Type: text/plain\r\n\r\n'
        sql="{_SELECT}"
        [ $REQUEST_METHOD = GET ] || read -r sql
        sqlite3 -cmd '.timeout 20000' /data/app.db "pragma synchronous=full; $sql" 2>&1
        echo done""",
}


class UnavailableError(Exception):
    """An application has not acknowledged a request."""


@dataclass(frozen=True)
class Application:
    #: Also its namespace.
    name: str
    kind: Literal["files", "sqlite", "postgres"]
    port: int
    #: Its name for `skiff backup extract`.
    volume: str

    @property
    def helm_arguments(self) -> list[str]:
        values = f"--set=image={IMAGE},kind={self.kind},port={self.port},tools={TOOLS}"
        return [self.name, str(Path(__file__).with_name("chart")), f"--namespace={self.name}", values]

    def write(self, address: str, key: str, content: bytes) -> None:
        """Stores a file, or a row with its digest. Raises UnavailableError."""
        insert = f"insert into records values ('{key}', '{digest(content)}')\n"
        if self.kind == "postgres":
            self._psql(address, insert)
        else:
            self._request(address, key, content if self.kind == "files" else insert.encode())

    def read(self, address: str) -> dict[str, str]:
        """Returns the digest of each record, by key. Raises UnavailableError."""
        return _parse(self._psql(address, _SELECT) if self.kind == "postgres" else self._request(address))

    def read_copy(self, volume: Path) -> dict[str, str]:
        """Returns the same from a copy of its volume, after the database's own recovery and integrity check."""
        if self.kind == "files":
            return {path.name: digest(path.read_bytes()) for path in volume.iterdir()}
        if self.kind == "sqlite":
            with closing(sqlite3.connect(volume / "app.db")) as database:
                assert database.execute("pragma integrity_check").fetchall() == [("ok",)]
                return dict(database.execute("select name, digest from records"))
        subprocess.run(["chown", "-R", "65534:65534", volume], check=True)
        commands = f"""
            rm -f $PGDATA/postmaster.pid; export PGHOST=/dev/shm
            pg_ctl -sw -t 600 start -o '-k /dev/shm -F' >&2
            pg_amcheck --install-missing --heapallindexed -s public
            psql -Atc "{_SELECT}"
        """
        result = run_on_postgres_volume(volume, commands)
        assert result.returncode == 0, result.stdout + result.stderr
        return _parse(result.stdout)

    def _psql(self, address: str, sql: str) -> str:
        server = f"host={address} port={self.port} user=postgres connect_timeout=10 sslmode=disable gssencmode=disable"
        command = ["timeout", str(REQUEST_TIMEOUT), f"{TOOLS}/bin/psql", server, "-Atc", sql]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        if result.returncode:
            raise UnavailableError(f"{self.name}: {result.stderr}")
        return result.stdout

    def _request(self, address: str, key: str = "", body: bytes | None = None) -> str:
        try:
            with closing(HTTPConnection(address, self.port, timeout=REQUEST_TIMEOUT)) as connection:
                connection.request("POST" if body else "GET", f"/cgi-bin/{self.kind}?{key}", body)
                text = connection.getresponse().read().decode()
        except (OSError, HTTPException) as error:
            raise UnavailableError(f"{self.name}: {error!r}") from error
        if not text.endswith("done\n"):
            raise UnavailableError(f"{self.name}: {text[-300:]}")
        return text.removesuffix("done\n")


NOTES = Application("notes", "sqlite", 30001, "notes/data")
SHOP = Application("shop", "postgres", 30002, "shop/data")
PHOTOS = Application("photos", "files", 30003, "photos/data")
#: A Helm release.
WIKI = Application("wiki", "sqlite", 30004, "wiki/data")
#: A Compose project with a bind mount.
RECIPES = Application("recipes", "files", 8005, f"server:{PROJECT}/data")
ON_WORKER = NOTES, SHOP, PHOTOS
APPLICATIONS = (*ON_WORKER, WIKI, RECIPES)
COMPOSE_FILE = f"""
services:
  app:
    image: {IMAGE}
    command: [/start/files]
    ports: ["{RECIPES.port}:8080"]
    volumes: [./data:/data]
    restart: always
"""


def digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def _parse(listing: str) -> dict[str, str]:
    return {key.removeprefix("./"): value for value, key in map(str.split, listing.splitlines())}


def image_archive() -> bytes:
    """Returns an image with BusyBox, the scripts, and this machine's sqlite3 and C library."""
    sqlite = shutil.which("sqlite3", path=os.defpath)
    assert sqlite, "install the package sqlite3"
    needed = subprocess.check_output(["ldd", sqlite, f"{TOOLS}/bin/postgres", f"{TOOLS}/bin/initdb"], text=True)
    paths = {sqlite, *re.findall(r"\s((?:/usr)?/lib\S+) \(0x", needed)}
    files = {path: Path(path).read_bytes() for path in paths}
    files |= {path: f"#!/bin/sh -e\n{script}\n".encode() for path, script in _SCRIPTS.items()}
    layer = [*toolbox_entries(), *(LayerFileEntry(path, content, 0o755) for path, content in files.items())]
    return oci_archive(build_image(IMAGE, [layer], {"Env": [f"PATH=/bin:/usr/bin:{TOOLS}/bin"]}, "amd64"))
