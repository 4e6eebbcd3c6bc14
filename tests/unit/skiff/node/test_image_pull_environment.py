"""Proxy variables for image pulls outlive the shell that set them."""

import subprocess
from pathlib import Path

from skiff.node.config import image_pull_environment
from skiff.node.config.settings import Layout


def test_unset_variables_are_kept_and_empty_ones_removed(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path)
    shell = {"https_proxy": "http://a:b@proxy:3128", "NO_PROXY": ".lan", "HOME": "/root"}
    assert image_pull_environment.save(layout, shell) == ["HTTPS_PROXY", "NO_PROXY"]
    assert layout.pull_environment.stat().st_mode & 0o077 == 0
    assert image_pull_environment.save(layout, {}) == []
    at_boot = image_pull_environment.apply(image_pull_environment.load(layout), {})
    assert at_boot == {"HTTPS_PROXY": "http://a:b@proxy:3128", "NO_PROXY": ".lan"}
    image_pull_environment.save(layout, {"HTTPS_PROXY": ""})
    assert image_pull_environment.apply(image_pull_environment.load(layout), shell) == {
        "NO_PROXY": ".lan",
        "HOME": "/root",
    }


def test_a_component_with_another_proxy_is_outdated(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path)
    command = ["/bin/sh", "-c", "echo; read line"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={"HTTP_PROXY": "a"}) as process:
        assert process.stdout is not None
        process.stdout.readline()
        for proxy, outdated in (("a", False), ("b", True), ("", True)):
            image_pull_environment.save(layout, {"HTTP_PROXY": proxy})
            assert image_pull_environment.is_outdated(layout, "cri_shim", process.pid) == outdated
        assert not image_pull_environment.is_outdated(layout, "etcd", process.pid)
