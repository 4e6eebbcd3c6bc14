"""Users whose credentials come from a program that their kubeconfig names."""

import asyncio
import base64
import json
from pathlib import Path
from typing import Any

import httpx
import pytest
import yaml

from apimachinery import timestamps
from apimachinery.errors import StatusError
from kubeclient.exec_credentials import ExecAuthClient
from kubeclient.kubeconfig import KubeConfig, KubeConfigError, build_kubeconfig
from skiff.ctl.session import GlobalFlags, Session
from tests.support.manual_clock import ManualClock

V1 = "client.authentication.k8s.io/v1"


def kubeconfig(directory: Path, answer: Any, code: int = 0, **rest: Any) -> Path:
    """One whose plugin records its input, writes `answer` and ends with `code`."""
    program = directory / "bin" / "sso"
    program.parent.mkdir(exist_ok=True)
    (directory / "answer").write_text(answer if isinstance(answer, str) else json.dumps(answer))
    program.write_text(
        f'#!/bin/sh\ncd {directory}; echo "$TEAM $1 $KUBERNETES_EXEC_INFO" > got; cat answer; exit {code}\n'
    )
    program.chmod(0o755)
    (directory / "ca.crt").write_text("an authority")
    cluster = {"server": "https://192.0.2.1", "certificate-authority": "ca.crt"}
    cluster["extensions"] = [{"name": "client.authentication.k8s.io/exec", "extension": {"audience": "shop"}}]  # type: ignore[assignment]
    plugin = {"apiVersion": V1, "command": "./bin/sso", "args": ["login"], "env": [{"name": "TEAM", "value": "shop"}]}
    user = {"exec": {**plugin, "provideClusterInfo": True, **rest}}
    (directory / "config").write_text(yaml.safe_dump(build_kubeconfig(cluster, user, "shop")))
    return directory / "config"


def credential(**status: str) -> dict[str, Any]:
    return {"kind": "ExecCredential", "apiVersion": V1, "status": status}


def chosen(path: Path, **flags: Any) -> KubeConfig:
    """The configuration that requests use."""
    nowhere = httpx.MockTransport(lambda _: httpx.Response(503))
    client = ExecAuthClient(Session(GlobalFlags(kubeconfig=str(path), **flags)).config, transport=nowhere)
    return asyncio.run(client.refresh_credentials())


def test_exec_plugin_input_matches_kubectl(tmp_path: Path) -> None:
    path = kubeconfig(tmp_path, credential(token="t-1"))
    assert chosen(path).token == "t-1"
    team, word, reported = (tmp_path / "got").read_text().split(" ", 2)
    cluster = {"server": "https://192.0.2.1", "certificate-authority-data": base64.b64encode(b"an authority").decode()}
    spec = {"interactive": False, "cluster": {**cluster, "config": {"audience": "shop"}}}
    assert (team, word) == ("shop", "login")
    assert json.loads(reported) == {"kind": "ExecCredential", "apiVersion": V1, "spec": spec}


def test_a_certificate_counts_as_the_users(tmp_path: Path) -> None:
    selected = chosen(kubeconfig(tmp_path, credential(clientCertificateData="certificate", clientKeyData="key")))
    assert (selected.client_certificate, selected.client_key, selected.token) == (b"certificate", b"key", None)


async def test_exec_plugin_reruns_on_expiry_or_rejection(tmp_path: Path) -> None:
    clock, good, seen = ManualClock(), "Bearer t-1", []

    def serve(request: httpx.Request) -> httpx.Response:
        seen.append(request.headers["Authorization"])
        return httpx.Response(200 if seen[-1] == good else 401, json={})

    config = Session(GlobalFlags(kubeconfig=str(kubeconfig(tmp_path, credential(token="t-1"))))).config
    async with ExecAuthClient(config, clock=clock, transport=httpx.MockTransport(serve)) as client:
        await client.get("/version")
        kubeconfig(tmp_path, credential(token="t-2", expirationTimestamp=timestamps.format(clock.now() + 60)))
        await client.get("/version")
        good = "Bearer t-2"
        await client.get("/version")
        kubeconfig(tmp_path, credential(token="t-3"))
        await client.get("/version")
        clock.advance(62)
        good = "Bearer t-4"
        with pytest.raises(StatusError):
            await client.get("/version")
    assert [entry[-1] for entry in seen] == ["1", "1", "1", "2", "2", "3", "3"]


def test_explicit_token_skips_exec_plugin(tmp_path: Path) -> None:
    assert chosen(kubeconfig(tmp_path, credential(token="t-1")), token="own").token == "own"
    assert not (tmp_path / "got").exists()


@pytest.mark.parametrize(
    ("answer", "rest", "why"),
    [
        ("no", {}, "did not write an ExecCredential"),
        (credential(), {}, "returned no credentials"),
        (credential(clientKeyData="key"), {}, "a key with its certificate"),
        ({**credential(token="t"), "apiVersion": f"{V1}beta1"}, {}, f"must return apiVersion {V1},"),
        (credential(token="t"), {"code": 3}, "it exited with code 3"),
        (
            credential(token="t"),
            {"command": "no-such", "installHint": "get it from the shop"},
            "\nget it from the shop",
        ),
        (credential(token="t"), {"interactiveMode": "Always"}, "run this in a terminal"),
        (credential(token="t"), {"apiVersion": "v1"}, f"use {V1}"),
    ],
)
def test_exec_plugin_failure_gives_short_error(tmp_path: Path, answer: Any, rest: dict[str, Any], why: str) -> None:
    with pytest.raises(KubeConfigError, match=why):
        chosen(kubeconfig(tmp_path, answer, **rest))


def test_components_run_no_exec_plugins(tmp_path: Path) -> None:
    with pytest.raises(KubeConfigError, match="components do not support exec credential plugins"):
        KubeConfig.load(kubeconfig(tmp_path, credential(token="t-1")))


def test_inline_data_may_have_the_line_breaks_that_base64_writes(tmp_path: Path) -> None:
    ca = b"an authority" * 10
    cluster = {"server": "https://192.0.2.1", "certificate-authority-data": base64.encodebytes(ca).decode()}
    assert KubeConfig.from_document(build_kubeconfig(cluster, {}, "shop"), tmp_path).ca == ca
