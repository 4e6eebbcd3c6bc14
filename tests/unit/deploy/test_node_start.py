"""The part of `deploy/images/node/start` that runs `skiff up` and `skiff join`. The rest needs a container."""

import subprocess
from pathlib import Path

SCRIPT = Path(__file__).parents[3] / "deploy/images/node/start"


def start(directory: Path, arguments: str, code: int = 0) -> list[str]:
    """Returns the commands of skiff that a container runs if they all exit with `code`."""
    functions = SCRIPT.read_text().partition("\n# Unprivileged")[0].replace("/var/lib/", "./")
    script = f'{functions}\nskiff() {{ echo "$1" "${{@:3}}"; return {code}; }}\nstart_node "$@"'
    command = ["bash", "-c", script, "start", *arguments.split()]
    result = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    assert result.returncode == code
    return result.stdout.splitlines()


def create_settings(directory: Path) -> Path:
    settings = directory / "skiff/cluster.json"
    settings.parent.mkdir()
    settings.touch()
    return settings


def test_a_container_applies_its_flags_until_they_have_taken_effect(tmp_path: Path) -> None:
    flags = "--no-wait --disable=dns --accept-storage-changes"
    settings = create_settings(tmp_path)
    assert start(tmp_path, f"control-plane {flags}", code=1) == [f"up {flags}"] * 2
    assert start(tmp_path, f"control-plane {flags}") == [f"up {flags}"]
    assert start(tmp_path, f"control-plane {flags}") == ["up --no-wait"]
    settings.unlink()
    assert start(tmp_path, f"control-plane {flags}") == [f"up {flags}"]


def test_a_container_joins_once_and_always_waits_until_it_is_ready(tmp_path: Path) -> None:
    create_settings(tmp_path)
    assert start(tmp_path, "join --server=a", code=1) == ["join --no-wait --server=a"] * 2
    assert start(tmp_path, "join --server=a") == ["join --no-wait --server=a", "up"]
    assert start(tmp_path, "join --server=a") == ["up"]
