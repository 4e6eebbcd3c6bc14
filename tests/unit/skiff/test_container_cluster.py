"""The parts of `skiff cluster` and `skiff image prune` that need no container engine."""

import asyncio
import ipaddress
import json
import socket
from contextlib import nullcontext
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
import yaml
from click.testing import CliRunner

from cri_shim.images.image_catalog import ImageInfo
from cri_shim.images.image_prune import image_references, unused_images
from kubeclient.kubeconfig import KubeConfigError
from skiff.commands import image, image_targets
from skiff.commands.cluster import cluster
from skiff.container_cluster import contexts, lifecycle, nodes
from skiff.container_cluster.engine import Engine, EngineError


def config(name: str) -> dict[str, Any]:
    return {
        "clusters": [{"name": name, "cluster": {"server": "https://127.0.0.1:1"}}],
        "users": [{"name": name, "user": {}}],
        "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
        "current-context": name,
    }


@pytest.fixture(autouse=True)
def kubeconfig(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "config"
    path.write_text(yaml.safe_dump(config("skiff-prod")))
    monkeypatch.setenv("KUBECONFIG", str(path))
    return path


def test_foreign_context_with_our_prefix_is_left_alone(kubeconfig: Path) -> None:
    assert contexts.current_cluster() is None
    with pytest.raises(KubeConfigError, match="another cluster"):
        contexts.add("prod", "docker", config("skiff-prod"))
    contexts.remove("prod", "docker")
    assert yaml.safe_load(kubeconfig.read_text()) == config("skiff-prod")


def test_deletion_does_not_switch_to_another_cluster(kubeconfig: Path) -> None:
    contexts.add("dev", "podman", config("skiff-dev"))
    contexts.remove("dev", "docker")
    assert (contexts.current_cluster(), contexts.engine_of("dev")) == ("dev", "podman")
    contexts.remove("dev", "podman")
    left = yaml.safe_load(kubeconfig.read_text())
    assert (left["current-context"], left["users"]) == ("", config("skiff-prod")["users"])


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["delete", "", "--yes"], "lowercase"),
        (["create", "Dev"], "lowercase"),
        (["create", "dev", "-p", "80"], "8080:30080"),
        (["create", "dev", "-v", "/does/not/exist:/data"], "does not exist"),
        (["create", "dev", "-v", ".:/var/lib/skiff"], "its own"),
        (["create", "dev", "--", "--state-dir=/x"], "cannot be used"),
    ],
)
def test_invalid_input(arguments: list[str], message: str) -> None:
    result = CliRunner().invoke(cluster, arguments)
    assert result.exit_code == 2
    assert message in result.output


def test_ports_avoid_listeners_and_stopped_clusters() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener, pytest.raises(EngineError, match="--http-port"):
        lifecycle.choose_ports({"http": listener.getsockname()[1]}, ())
    chosen = set(lifecycle.choose_ports({}, lifecycle.HOST_PORTS[200:]).values())
    assert len(chosen & set(lifecycle.HOST_PORTS[:200])) == 3


def test_ports_bind_to_loopback_and_proxy_passwords_stay_out_of_arguments(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HTTPS_PROXY", "http://user:password@proxy.example")
    spec = lifecycle.ClusterSpec("dev", 2, "image", publish=["8080:30080", "0.0.0.0:53:53/udp"])
    subnet = ipaddress.IPv4Network("192.0.2.0/24")
    flags = lifecycle.run_arguments(spec, 0, subnet, {"api": 1, "http": 2, "https": 3}, privileged=True)
    assert [flag for flag in flags if "publish" in flag and "127.0.0.1" not in flag] == ["--publish=0.0.0.0:53:53/udp"]
    assert "--env=HTTPS_PROXY" in flags
    assert "password" not in str(flags)


def test_prune_keeps_referenced_and_pinned_images() -> None:
    def info(digit: str, *tags: str, pinned: bool = False) -> ImageInfo:
        identifier = f"sha256:{digit * 64}"
        names = [identifier, *(f"docker.io/library/{tag}" for tag in tags)]
        return ImageInfo(identifier, {}, "", 0, names=names, pinned=pinned)

    dangling, old = info("1"), info("2", "app:1")
    images = [dangling, old, info("3", "app:latest"), info("4", "model:1"), info("5", "pause:1", pinned=True)]
    spec = {"initContainers": [{"image": "app"}, {"image": "A B"}], "volumes": [{"image": {"reference": "model:1"}}]}
    references = list(image_references({"items": [{"data": {"spec": {"template": {"spec": spec}}}}]}))
    assert unused_images(images, references, include_named=False) == [dangling]
    assert unused_images(images, references, include_named=True) == [dangling, old]


@pytest.mark.parametrize("flags", [["--yes"], []])
def test_prune_keeps_built_images_and_those_that_it_has_not_listed(
    flags: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tag = "skiff.local/app:1"
    present = [ImageInfo("built", {}, "", 0, [tag], names=[tag], pinned=True, loaded_at={tag: 1})]
    present.append(ImageInfo("old", {}, "", 0, names=["old"]))
    store = AsyncMock(all=AsyncMock(return_value=present), container_images=AsyncMock(return_value=set()))
    monkeypatch.setattr(image, "_with_store", lambda _, action: asyncio.run(action(store)))
    monkeypatch.setattr(image, "_builder", lambda _: Mock(prune=lambda: 0))
    monkeypatch.setattr(image, "confirm_deletion", lambda _: present.append(ImageInfo("new", {}, "", 0, names=["new"])))
    monkeypatch.setattr("skiff.node.config.settings.require", lambda _: Mock(role="control-plane"))
    monkeypatch.setattr("skiff.commands.token.call_api", lambda *_: set())
    result = CliRunner().invoke(image.image, ["prune", "--all", *flags, f"--state-dir={tmp_path}"])
    assert result.exit_code == 0, result.output
    assert [call.args[0] for call in store.remove.call_args_list] == ["old"]


@pytest.mark.parametrize(("added", "left"), [([], []), (["new:1"], ["old:1", "new:1"])])
def test_prune_stops_if_a_remote_node_has_more_to_remove_than_it_listed(
    added: list[str], left: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def run(_: image_targets.RemoteNode, *arguments: str, quiet: bool = False) -> bytes:
        if "--yes" in arguments:
            unused.clear()
        return "".join(f"Would remove {name} (1.0 MB)\n" for name in unused).encode()

    unused = ["old:1"]
    monkeypatch.setattr(image, "confirm_deletion", lambda _: unused.extend(added))
    monkeypatch.setattr(image_targets.RemoteNode, "run", run)
    monkeypatch.setattr(
        image_targets.Target, "remote_nodes", lambda _: nullcontext([image_targets.RemoteNode("a", ())])
    )
    result = CliRunner().invoke(image.image, ["prune", "--all", "--cluster=dev", "--engine=docker"])
    assert (result.exit_code, unused) == (len(added), left)
    assert "Would remove old:1" in result.output


def test_join_token_is_on_no_command_line(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    scripts = {
        "docker": 'shift; if [ "$1" = --interactive ]; then shift; else exec </dev/null; fi; shift; exec "$@"',
        "skiff": 'cat /dev/stdin >>received; echo "skiff join --server s --token abcdef.secret --ca-hash h"',
    }
    for name, script in scripts.items():
        (tmp_path / name).write_text(f'#!/bin/sh\necho "$@" >>commands\n{script}\n')
        (tmp_path / name).chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    nodes.join(Engine("docker"), "first", ["second"], print)
    commands = Path("commands").read_text()
    assert "secret" not in commands
    assert commands.endswith("\njoin --server s --ca-hash h --token-file=/dev/stdin\n")
    assert Path("received").read_text() == "abcdef.secret"


def test_images_are_not_sent_to_a_node_that_poses_as_this_host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    listing = json.dumps({"items": [{"metadata": {"name": name}} for name in ("impostor", "laptop")]})
    monkeypatch.setattr(image_targets, "_skiffctl", lambda *_, **__: listing)
    monkeypatch.setattr(image_targets, "is_this_host", lambda _: True)
    with pytest.raises(SystemExit), image_targets.Target(tmp_path, None, None, is_local=False).remote_nodes():
        pass
    assert "several nodes" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("wait", "message"),
    [("echo 1", "node has exited:\n  no such flag"), ("exec sleep 60", "node: `.* exec` failed: exit code 137")],
)
def test_a_failed_command_shows_the_log_of_a_node_that_is_still_exiting(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, wait: str, message: str
) -> None:
    program = tmp_path / "docker"
    program.write_text(f"""#!/bin/sh
        case $1 in
          exec) exit 137 ;;
          container) echo '[{{"State": {{"Running": true}}}}]' ;;
          wait) {wait} ;;
          logs) echo no such flag ;;
        esac""")
    program.chmod(0o755)
    if "sleep" in wait:
        monkeypatch.setattr(nodes, "EXIT_SECONDS", 0.1)
    with pytest.raises(EngineError, match=message):
        nodes.run_skiff(Engine(str(program)), "node", "token", "list")
