"""Credentials for images that the node has itself: in Docker's file, or from credential providers."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from apimachinery import Obj
from kubelet.images.credential_providers import NodeRegistryCredentials, load_credential_providers
from kubelet.images.credentials import matches_image
from kubelet.images.pull_records import ServiceAccountRef
from kubelet.pod import Pod
from tests.support.manual_clock import ManualClock
from tests.unit.kubelet.fake_api import FakeApi
from tests.unit.kubelet.pods import make_pod

IMAGE = "1234.registry.example.com/team/app:1"
V1 = "credentialprovider.kubelet.k8s.io/v1"
#: Notes each request, and answers with what stands beside it.
PROGRAM = '#!/bin/sh\ncd "$(dirname "$0")" && cat >> asked && echo >> asked && cat "$ANSWER"\n'


class Node:
    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(Path, "home", lambda: directory / "home")
        self.directory, self.clock, self.api = directory, ManualClock(1_800_000_000.0), FakeApi()
        (directory / "cloud").write_text(PROGRAM)
        (directory / "cloud").chmod(0o755)
        self.answer("Registry")

    def answer(self, holds_for: str, password: str = "first", **rest: Any) -> None:
        logins = {"*.registry.example.com": {"username": "aws", "password": password}}
        output = {"kind": "CredentialProviderResponse", "apiVersion": V1, "cacheKeyType": holds_for, "auth": logins}
        (self.directory / "answer").write_text(json.dumps(output | rest))

    def configure(self, **rest: Any) -> None:
        one = {"name": "cloud", "apiVersion": V1, "matchImages": ["*.registry.example.com"], **rest}
        one = {"defaultCacheDuration": "1h", "env": [{"name": "ANSWER", "value": "answer"}], **one}
        config = {"apiVersion": "kubelet.config.k8s.io/v1", "kind": "CredentialProviderConfig", "providers": [one]}
        (self.directory / "config.yaml").write_text(json.dumps(config))
        configured = load_credential_providers(str(self.directory / "config.yaml"), str(self.directory))
        self.own = NodeRegistryCredentials(self.directory, configured, self.api, self.clock)

    async def passwords(self, image: str = IMAGE, pod: Pod | None = None) -> list[str]:
        self.found = await self.own.lookup(image, pod or make_pod("a"))
        return [credential.auth.password for credential in self.found]

    def asked(self) -> list[Obj]:
        file = self.directory / "asked"
        return [json.loads(line) for line in file.read_text().splitlines()] if file.exists() else []


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    return Node(tmp_path, monkeypatch)


async def test_response_sets_cache_duration_and_scope(node: Node) -> None:
    node.configure()
    assert await node.passwords() == ["first"]
    assert node.asked() == [
        {"kind": "CredentialProviderRequest", "apiVersion": V1, "image": "1234.registry.example.com/team/app"}
    ]
    node.answer("Image", "second", cacheDuration="10m")
    assert await node.passwords("1234.registry.example.com/other") == ["first"]
    assert await node.passwords("5678.registry.example.com/other") == ["second"]
    assert await node.passwords("docker.io/library/busybox") == []
    node.clock.advance(3600)
    assert await node.passwords() == ["second"]
    node.answer("Global", "third", cacheDuration="0s")
    assert await node.passwords("1234.registry.example.com/other") == ["third"]
    assert await node.passwords() == ["second"]
    assert len(node.asked()) == 4


async def test_a_provider_that_fails_leaves_the_others(node: Node, caplog: pytest.LogCaptureFixture) -> None:
    logins = {"1234.registry.example.com": {"auth": "YWRhOm93bg"}, "https://index.docker.io/v1/": {}}
    (node.directory / "config.json").write_text(json.dumps({"auths": logins, "credsStore": "pass"}))
    node.configure(env=[{"name": "ANSWER", "value": "missing"}])
    assert await node.passwords() == ["own"]
    assert "plugin exited with 1: cat: missing" in caplog.text
    assert await node.passwords("busybox") == []
    for wrong in ({"apiVersion": f"{V1}beta1"}, {"cacheKeyType": "x"}):
        node.answer("Image", "hidden", **wrong)
        node.configure()
        assert await node.passwords() == ["own"]
    assert "plugin returned apiVersion" in caplog.text
    assert "did not return a CredentialProviderResponse" in caplog.text
    assert "hidden" not in caplog.text


async def test_provider_gets_token_of_opted_in_accounts(node: Node) -> None:
    role = "example.com/role"
    wants = {"serviceAccountTokenAudience": "registry", "cacheType": "ServiceAccount", "requireServiceAccount": True}
    node.configure(tokenAttributes={**wants, "requiredServiceAccountAnnotationKeys": [role]})
    account = "/api/v1/namespaces/default/serviceaccounts/builder"
    node.api.put(account, {"metadata": {"name": "builder"}})
    pod = make_pod("a", serviceAccountName="builder")
    assert (await node.passwords(), await node.passwords(pod=pod)) == ([], [])
    node.api.put(account, {"metadata": {"name": "builder", "annotations": {role: "reader", "other": "x"}}})
    assert await node.passwords(pod=pod) == ["first"]
    assert node.found[0].source == ServiceAccountRef(uid="uid-builder", namespace="default", name="builder")
    (requested,) = node.asked()
    assert (requested["serviceAccountToken"], requested["serviceAccountAnnotations"]) == ("a-token", {role: "reader"})
    node.answer("Registry", "a-token")
    assert await node.passwords(pod=pod) == ["first"]
    node.api.put(account, {"metadata": {"name": "builder", "annotations": {role: "writer"}}})
    assert await node.passwords(pod=pod) == []  # a token as password would be kept for others
    node.configure(tokenAttributes={**wants, "cacheType": "Token"})
    assert await node.passwords(pod=pod) == ["a-token"]


@pytest.mark.parametrize(
    ("change", "why"),
    [
        ({"name": "none"}, "plugin executable not found"),
        ({"name": "../cloud"}, r"providers\[0\].name"),
        ({"matchImages": []}, r"providers\[0\].matchImages"),
        ({"apiVersion": "v1"}, "apiVersion must be one of credentialprovider.kubelet.k8s.io/v1,"),
        ({"defaultCacheDuration": "-1s"}, "defaultCacheDuration must not be negative"),
        ({"command": []}, 'unknown field "providers.*command"'),
        ({"tokenAttributes": {"serviceAccountTokenAudience": "a"}}, "requireServiceAccount|cacheType"),
    ],
)
def test_invalid_configuration_is_rejected(node: Node, change: dict[str, Any], why: str) -> None:
    with pytest.raises(ValueError, match=f"^--image-credential-provider-config: .*config.yaml: .*{why}"):
        node.configure(**change)
    with pytest.raises(ValueError, match="--image-credential-provider-bin-dir must be set together"):
        load_credential_providers("", str(node.directory))


def test_servers_cover_images_as_upstreams_do() -> None:
    image = "registry.example.com:5000/team/app:1"
    yes = ("registry.example.com:5000", "*.example.com:5000", "https://registry.example.com:5000/v2/", "r*.e*.com:5000")
    no = (
        "registry.example.com",
        "registry.example.*",
        "*.com:5000",
        "example.com:5000",
        "registry.example.com:5000/other",
    )
    assert [matches_image(server, image) for server in yes] == [True] * len(yes)
    assert [matches_image(server, image) for server in no] == [False] * len(no)
    assert matches_image("registry.example.com:5000/te", image)  # a path is a beginning, also within a word
    assert matches_image("https://index.docker.io/v1/", "busybox")


async def test_an_entry_without_a_password_does_not_spoil_the_response(node: Node) -> None:
    node.answer("Image", auth={"*.registry.example.com": {"password": "first"}, "other.example": {"username": "a"}})
    node.configure()
    assert await node.passwords() == ["first"]
