"""`cp`: copies files into and out of containers with tar, which the container must have."""

import os
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path, PurePosixPath

import click

from skiff.ctl.failures import CommandError
from skiff.ctl.options import command
from skiff.ctl.pods import container_named
from skiff.ctl.session import Session
from skiff.ctl.streams import StreamOptions, run_remote_stream

_IN_MEMORY = 8 * 1024 * 1024


@command("cp", "container")
@click.argument("source")
@click.argument("destination")
@click.option("--no-preserve", is_flag=True, help="Do not preserve file ownership in the container.")
async def cp_command(session: Session, source: str, destination: str, container: str, no_preserve: bool) -> None:
    """Copy files into and out of containers.

    \b
    skiffctl cp ./file POD:/tmp/file
    skiffctl cp NAMESPACE/POD:/etc/hosts ./hosts
    """
    away, here = remote(source), remote(destination)
    if (pod := away or here) is None or (away and here):
        raise CommandError("one of src or dest must be a local file specification, the other POD:PATH")
    namespace, name, path = pod
    if not path:
        raise CommandError("filepath can not be empty")
    place = f"/api/v1/namespaces/{namespace or session.namespace}/pods/{name}"
    chosen, there = container_named(await session.client.get(place), container), PurePosixPath(path)
    with tempfile.SpooledTemporaryFile(_IN_MEMORY) as packed:
        if here is None:
            words = ["tar", "cf", "-", "-C", str(there.parent), there.name or "."]
        else:
            stream_options = StreamOptions()
            is_folder, _ = await run_remote_stream(
                session, f"{place}/exec?{stream_options.query(chosen, ['test', '-d', path])}", stream_options
            )
            if is_folder == 0:
                there /= os.path.basename(source.rstrip("/"))  # `dir/.` copies the directory's contents
            with tarfile.open(fileobj=packed, mode="w|") as archive:
                archive.add(source, arcname=there.name)
            packed.seek(0)
            words = ["tar", *(["--no-same-owner"] if no_preserve else []), "-xmf", "-", "-C", str(there.parent)]
        output, data = (packed, None) if here is None else (sys.stdout.buffer, packed)
        stream_options = StreamOptions(stdin=data is not None)
        code, message = await run_remote_stream(
            session, f"{place}/exec?{stream_options.query(chosen, words)}", stream_options, output, data
        )
        if code:
            raise CommandError(message)
        if here is None:
            packed.seek(0)
            unpack(packed, there.name or ".", Path(destination))


def remote(word: str) -> tuple[str, str, str] | None:
    """Namespace, pod and path of `[NAMESPACE/]POD:PATH`; None for a local path."""
    place, colon, path = word.partition(":")
    if not colon or place.startswith((".", "/")):
        return None
    namespace, _, pod = place.rpartition("/")
    return namespace, pod, path


def unpack(packed: tempfile.SpooledTemporaryFile[bytes], name: str, destination: Path) -> None:
    """Extracts the archive's file `name`, or the contents of that directory, to `destination`.

    Skips paths outside it.
    """
    with tarfile.open(fileobj=packed, mode="r:") as archive:
        for member in archive:
            if member.name == name and member.isfile() and destination.is_dir():
                destination /= name
            below = PurePosixPath(member.name)
            if ".." in below.parts or below.is_absolute() or not below.is_relative_to(name):
                click.echo(f"warning: file {member.name!r} is outside target destination, skipping", err=True)
                continue
            target = destination / below.relative_to(name)
            if member.isdir():
                target.mkdir(parents=True, exist_ok=True)
            elif member.isfile():
                target.parent.mkdir(parents=True, exist_ok=True)
                data = archive.extractfile(member)
                assert data is not None
                with target.open("wb") as file:
                    shutil.copyfileobj(data, file)
                target.chmod(member.mode & 0o777)
            else:
                click.echo(f"warning: skipping {member.name!r}: only files and directories are copied", err=True)
