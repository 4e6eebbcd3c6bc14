"""The labs' compose files are valid for both versions of compose, which are not installed everywhere."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from tools.lab.installations import MAX_WORKERS, get_installation, host_octets

ROOT = Path(__file__).resolve().parents[3]
SCRIPT = ROOT / "tools" / "lab" / "compose.sh"
#: The keys of a service in schema 3.8 of docker-compose 1.29 that compose v2 also has, as far as we use them.
KNOWN = {
    "image", "privileged", "restart", "stop_grace_period", "tmpfs", "command", "hostname", "environment", "ports",
    "volumes", "networks", "cap_add", "cap_drop", "security_opt",
}  # fmt: skip


def compose_file(lab: str, workers: str = "", *flags: str) -> dict[str, Any]:
    command = [sys.executable, "-m", "tools.lab.compose_file", lab, workers, *flags]
    document: dict[str, Any] = yaml.safe_load(subprocess.run(command, capture_output=True, check=True, cwd=ROOT).stdout)
    return document


@pytest.mark.parametrize("lab", ["single", "workers", "stacked", "external", "full", "etcd"])
@pytest.mark.parametrize("flags", [(), ("--unprivileged",)])
def test_both_compose_generations_know_the_keys(lab: str, flags: tuple[str, ...]) -> None:
    document = compose_file(lab, "", *flags)
    assert document["version"] == "3.8"
    services = document["services"]
    for service in services.values():
        assert set(service) <= KNOWN
    assert len({service["networks"]["nodes"]["ipv4_address"] for service in services.values()}) == len(services)
    assert sum("ports" in service for service in services.values()) == 1


@pytest.mark.parametrize(
    ("lab", "workers", "names"),
    [
        ("single", "", ["control-plane"]),
        ("workers", "3", ["control-plane", "worker-1", "worker-2", "worker-3"]),
        ("stacked", "1", ["cp-1", "cp-2", "cp-3", "balancer", "worker-1"]),
        ("external", "", ["cp-1", "cp-2", "cp-3", "store-1", "balancer", "worker-1"]),
        ("full", "0", ["cp-1", "cp-2", "cp-3", "store-1", "store-2", "store-3", "balancer"]),
        ("etcd", "0", ["control-plane", "store-1"]),
    ],
)
def test_lab_members(lab: str, workers: str, names: list[str]) -> None:
    assert list(compose_file(lab, workers)["services"]) == names


def test_external_etcd_gets_the_certificates_that_the_script_writes() -> None:
    volumes = compose_file("full", "")["services"]["store-1"]["volumes"]
    assert f"{ROOT}/build/lab/certificates:/certificates:ro" in volumes


def test_a_lab_has_no_more_workers_than_addresses() -> None:
    assert max(host_octets(get_installation("workers", str(MAX_WORKERS))).values()) < 254
    with pytest.raises(ValueError, match="addresses for"):
        get_installation("workers", str(MAX_WORKERS + 1))


def test_unprivileged_services_declare_requirements() -> None:
    for service in compose_file("full", "", "--unprivileged")["services"].values():
        assert service["privileged"] is False
        assert (service["cap_add"], service["cap_drop"]) == (["ALL"], ["SYS_RESOURCE"])
        # docker-compose 1.29 passes systempaths to the engine, which only accepts it from the docker client.
        assert not any("systempaths" in option for option in service["security_opt"])


def test_base_image_is_configurable() -> None:
    lines = (ROOT / "deploy" / "images" / "node" / "Dockerfile").read_text().splitlines()
    code = [line for line in lines if line and not line.startswith("#")]
    assert code[:2] == ["ARG BASE=debian:bookworm-slim", "FROM ${BASE}"]


def test_base_image_includes_required_packages() -> None:
    images = ROOT / "deploy" / "images"
    script, dockerfile = (images / "base.sh").read_text(), (images / "node" / "Dockerfile").read_text()
    listed = re.search(r"^packages=(\S+)$", script, re.MULTILINE)
    expected = re.search(r"for package in (.*?); do", dockerfile, re.DOTALL)
    assert listed is not None
    assert expected is not None
    assert listed.group(1).split(",") == expected.group(1).replace("\\\n", " ").split()


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [(["up", "huge"], "unknown lab 'huge'"), (["sideways", "small"], "usage: compose.sh")],
)
def test_script_rejects_unknown_arguments(arguments: list[str], sentence: str) -> None:
    rejected = subprocess.run([SCRIPT, *arguments], capture_output=True, text=True, check=False)
    assert rejected.returncode == 1
    assert sentence in rejected.stderr
