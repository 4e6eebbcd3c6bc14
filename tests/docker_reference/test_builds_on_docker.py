"""Real Docker gives the results in build_results.yaml, with which skiff is compared. RECORD=1 rewrites them."""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.docker_reference.builds import CASES, RECORDING, Builder, Image, run_case
from tests.docker_reference.engine import docker_host

pytestmark = [
    pytest.mark.timeout(1800),  # the first test may install Debian
]
HEADER = "# What Debian 13's Docker builds from build_cases.yaml: `make test SUITE=docker-reference RECORD=1`.\n"


@pytest.fixture(scope="module")
def docker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Builder]:
    def build(directory: Path, arguments: list[str]) -> tuple[int, str]:
        result = host.run("env", f"--chdir={directory}", "docker", "buildx", "build", *arguments, check=False)
        return result.returncode, result.stderr

    def read_image(name: str) -> Image:
        saved = tmp_path_factory.mktemp("image")
        host.sh(f"docker save {name} | tar -x -C {saved}")
        (manifest,) = json.loads((saved / "manifest.json").read_text())
        layers = [(saved / layer).read_bytes() for layer in manifest["Layers"]]
        return json.loads((saved / manifest["Config"]).read_text()), layers

    with docker_host() as host:
        yield Builder(build, read_image)


@pytest.mark.parametrize("name", CASES)
def test_the_recording_is_dockers_result(docker: Builder, name: str, tmp_path: Path) -> None:
    results, output = run_case(name, docker, tmp_path)
    assert results[0] != "failed", output
    recorded = yaml.safe_load(RECORDING.read_text())
    if os.environ.get("SKIFF_TEST_RECORD"):
        recorded = {case: recorded[case] for case in CASES if case in recorded} | {name: results}
        RECORDING.write_text(HEADER + yaml.safe_dump(recorded, default_flow_style=None, width=200))
    assert results == recorded[name], output
