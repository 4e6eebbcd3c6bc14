"""`make link` and `make unlink` change only this clone's links."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]


def run(action: str, directory: Path, path: str = "/usr/bin:/bin") -> str:
    command = ["bash", str(ROOT / "deploy/setup/link-commands.sh"), action, str(directory)]
    return subprocess.run(command, check=True, capture_output=True, text=True, env={"PATH": path}).stderr


def test_links_are_added_once_and_removed(tmp_path: Path) -> None:
    run("add", tmp_path)
    assert run("add", tmp_path) == ""
    for name in ("skiff", "skiffctl"):
        assert (tmp_path / name).readlink() == ROOT / ".venv/bin" / name
    run("remove", tmp_path)
    assert not list(tmp_path.iterdir())


def test_foreign_files_and_dangling_links_are_kept(tmp_path: Path) -> None:
    (tmp_path / "skiff").write_text("other")
    (tmp_path / "skiffctl").symlink_to("unmounted/skiffctl")
    assert run("add", tmp_path).count("does not belong to this clone") == 2
    run("remove", tmp_path)
    assert (tmp_path / "skiff").read_text() == "other"
    assert (tmp_path / "skiffctl").readlink() == Path("unmounted/skiffctl")


def test_command_elsewhere_on_path_is_not_shadowed(tmp_path: Path) -> None:
    (tmp_path / "skiff").touch(0o755)
    assert "another skiff" in run("add", tmp_path / "bin", f"/usr/bin:/bin:{tmp_path}")
    assert [link.name for link in (tmp_path / "bin").glob("skiff*")] == ["skiffctl"]
