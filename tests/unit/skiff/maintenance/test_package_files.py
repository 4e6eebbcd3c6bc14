"""Packages are identified by their contents, and damage is found by reading them."""

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from component_base.durability import write_file
from skiff.errors import CommandError
from skiff.node.host import package_files
from tests.unit.skiff.maintenance.objects import package_contents, tarball


def deb(directory: Path, contents: dict[str, bytes]) -> Path:
    for name, content in contents.items():
        write_file(directory / "tree/usr/lib/skiff" / name, content, 0o644)
    write_file(directory / "tree/DEBIAN/control", b"Package: skiff\nVersion: 2\nArchitecture: all\n", 0o644)
    subprocess.run(["dpkg-deb", "-Zxz", "--build", "tree", "skiff.deb"], cwd=directory, check=True, capture_output=True)
    return directory / "skiff.deb"


@pytest.mark.parametrize("build", [tarball, deb])
def test_a_truncated_or_changed_file_is_rejected(tmp_path: Path, build: Callable[..., Path]) -> None:
    file = build(tmp_path, package_contents(machine=183))
    package = package_files.read(file)
    assert (package.format, package.architecture, package.version) == (file.suffix[1:], "arm64", "2")
    intact = file.read_bytes()
    flipped = [intact[:index] + bytes([intact[index] ^ 1]) + intact[index + 1 :] for index in (-6, -100)]
    for damaged in (b"", intact[:-4], *flipped):
        file.write_bytes(damaged)
        with pytest.raises(CommandError, match="damaged"):
            package_files.read(file)


def test_a_version_is_no_path(tmp_path: Path) -> None:
    with pytest.raises(CommandError, match="is not skiff's"):
        package_files.read(tarball(tmp_path, package_contents() | {"VERSION": b"1/../marker"}))


def test_a_tarball_is_installed_by_its_own_script_unless_it_has_changed(tmp_path: Path) -> None:
    file = tarball(tmp_path, package_contents() | {"setup": f"echo $1 > {tmp_path}/marker".encode()})
    package = package_files.read(file)
    package_files.install(file, package)
    assert (tmp_path / "marker").read_text() == "install\n"
    with pytest.raises(CommandError, match="has changed"):
        package_files.install(tarball(tmp_path), package)
