"""Privileges that pods must not get, on each runtime that a node may have."""

from __future__ import annotations

import base64
import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from cri_shim.images.image_build import LayerFileEntry, build_image
from kubelet.volumes import mounts
from tests.integration.cri_shim.registry import started_registry
from tests.integration.kubelet.conftest import Kubelet

pytestmark = pytest.mark.root


def waiting(kubelet: Kubelet, path: str) -> dict[str, str]:
    """The reason why the pod's container does not run."""
    (status,) = kubelet.api.status(path).get("containerStatuses") or [{}]
    waiting_state: dict[str, str] = (status.get("state") or {}).get("waiting") or {}
    return waiting_state


def has_image(status: dict[str, Any]) -> bool:
    return bool(status.get("containerStatuses", [{}])[0].get("imageID"))


@pytest.mark.skipif(shutil.which("docker-registry") is None, reason="needs docker-registry: run `make setup`")
async def test_private_image_requires_credentials(kubelet: Kubelet) -> None:
    api = kubelet.api
    async with started_registry(password=True) as registry:
        await registry.push(
            build_image("app", [[LayerFileEntry("/note", b"x")]], {"Cmd": ["/none"]}, "amd64"), "team/app", "1"
        )
        user, password = registry.auth or ("", "")
        auths = json.dumps({"auths": {registry.address: {"username": user, "password": password}}})
        data = {".dockerconfigjson": base64.b64encode(auths.encode()).decode()}
        kind = "kubernetes.io/dockerconfigjson"
        api.put("/api/v1/namespaces/team/secrets/pull", {"metadata": {"name": "pull"}, "type": kind, "data": data})
        image = f"{registry.address}/team/app:1"

        def pod(name: str, policy: str, **spec: Any) -> str:
            container = {"name": "a", "image": image, "imagePullPolicy": policy}
            return api.pod(name, {"containers": [container], **spec}, "team")

        # The image has no program; the test only checks how far the container gets.
        owner = pod("owner", "IfNotPresent", imagePullSecrets=[{"name": "pull"}])
        await kubelet.until(lambda: has_image(api.status(owner)))
        unauthorized, quiet = pod("stranger", "IfNotPresent"), pod("quiet", "Never")
        await kubelet.until(
            lambda: waiting(kubelet, unauthorized).get("reason") in ("ErrImagePull", "ImagePullBackOff")
        )
        await kubelet.until(lambda: waiting(kubelet, quiet).get("reason") == "ErrImageNeverPull")
        # What the node itself may pull is for all its pods.
        (kubelet.agent.settings.root / "config.json").write_text(auths)
        anybody = pod("anybody", "IfNotPresent")
        await kubelet.until(lambda: has_image(api.status(anybody)))


async def test_pods_do_not_run_without_requested_protection(kubelet: Kubelet, tmp_path: Path) -> None:
    api, reported = kubelet.api, await kubelet.agent.runtime.status()
    kubelet.agent.state.handlers = {handler.name: handler.features for handler in reported.runtime_handlers}
    features = kubelet.agent.state.features("")
    below = tmp_path / "volume" / "below"
    below.mkdir(parents=True)
    mounts.mount_tmpfs(str(below))
    try:
        mount = {"name": "v", "mountPath": "/v", "readOnly": True, "recursiveReadOnly": "Enabled"}
        command = ["sh", "-c", "touch /v/below/file || exec sleep 1000"]
        container = {"name": "a", "command": command, "volumeMounts": [mount]}
        volumes = [{"name": "v", "hostPath": {"path": str(tmp_path / "volume")}}]
        deep = api.pod("deep", {"containers": [container], "volumes": volumes})
        alone = api.pod("alone", {"containers": [{"name": "a", "command": command}], "hostUsers": False})
        if features.user_namespaces:
            await kubelet.until(lambda: api.condition(alone, "Ready") == "True")
        else:
            await kubelet.until(lambda: "FailedCreatePodSandBox" in kubelet.events.reasons)
            assert "containerStatuses" not in api.status(alone) or waiting(kubelet, alone)
        if features.recursive_read_only_mounts:
            await kubelet.until(lambda: api.condition(deep, "Ready") == "True")
        else:
            await kubelet.until(lambda: waiting(kubelet, deep).get("reason") == "CreateContainerConfigError")
        assert list(below.iterdir()) == []
    finally:
        mounts.unmount(str(below))
