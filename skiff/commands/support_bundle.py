"""`skiff support-bundle`."""

import io
import os
import sys
import tarfile
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

import click

from component_base.clock import SystemClock
from skiff.commands.conventions import STATE_DIR, fail
from skiff.commands.health import TIMEOUT, print_progress
from skiff.node.config.settings import Layout
from skiff.support_bundle import collection


@click.command("support-bundle")
@click.argument("file", required=False, type=click.Path(dir_okay=False, allow_dash=True, path_type=Path))
@STATE_DIR
@TIMEOUT
def support_bundle(file: Path | None, state_dir: Path, timeout: float) -> None:
    """Write this node's health checks, logs, settings and object states to FILE, a .tar.gz archive.

    The default is skiff-support-TIME.tar.gz; `-` is standard output. Keys, Secrets, ConfigMaps, environment variables,
    arguments, annotations and pod logs are left out. It also works while the cluster is broken or stopped.
    """
    clock = SystemClock()
    name = f"skiff-support-{datetime.fromtimestamp(clock.now(), UTC):%Y%m%dT%H%M%SZ}"
    file = file or Path(f"{name}.tar.gz")
    to_stdout = str(file) == "-"
    if to_stdout and sys.stdout.isatty():
        fail("standard output is a terminal; redirect it, or pass a file name", 2)
    if not to_stdout and (os.path.lexists(file) or not file.parent.is_dir()):
        fail(f"cannot create {file}; pass a new file name in an existing directory")
    files, incomplete = collection.collect(Layout.of(state_dir), clock, timeout, print_progress)
    archive = _pack(name, files, clock.now())
    if to_stdout:
        click.echo(archive, nl=False)
    else:
        _write(file, archive)
        click.echo(f"Wrote {file} ({len(files)} files, {len(archive) / 1024:.0f} KiB).")
    if incomplete:
        print_progress(f"Incomplete: {', '.join(incomplete)}; errors.json in the archive says why.")
    print_progress("It contains object names, host names and IP addresses. Review it before you share it.")


def _pack(directory: str, files: dict[str, str], now: float) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz") as archive:
        for path, text in sorted(files.items()):
            data = text.encode(errors="replace")
            entry = tarfile.TarInfo(f"{directory}/{path}")
            entry.size = len(data)
            entry.mtime = int(now)
            archive.addfile(entry, io.BytesIO(data))
    return buffer.getvalue()


def _write(file: Path, data: bytes) -> None:
    """Creates a private file that belongs to the user who ran sudo."""
    descriptor = None
    try:
        descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with open(descriptor, "wb") as output:
            output.write(data)
            with suppress(KeyError, ValueError, OSError):  # no sudo, or a filesystem without owners
                os.fchown(descriptor, int(os.environ["SUDO_UID"]), int(os.environ["SUDO_GID"]))
    except OSError as error:
        if descriptor is not None:
            file.unlink(missing_ok=True)
        fail(f"cannot write {file}: {error.strerror}; pass another path, or `-` for standard output")
