"""What a played node does with the image that skiff brings along."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import Obj
from simcluster.toolbox_image import MissingConfigError, infer_pod_behavior

SETTINGS = {("configmap", "settings"): {"PAGE": "hello"}, ("secret", "login"): {"password": "c3dvcmRmaXNo"}}
PROBE: Obj = {"periodSeconds": 10, "failureThreshold": 3}


def play(*words: str, image: str = "skiff.local/toolbox", **more: Any) -> dict[str, Any]:
    container = {"name": "main", "image": image, "command": list(words), **more}
    return infer_pod_behavior({"metadata": {"name": "p"}, "spec": {"containers": [container]}}, SETTINGS)


def asking(port: int | str, path: str = "/") -> Obj:
    return {**PROBE, "httpGet": {"port": port, "path": path}}


def test_the_page_comes_from_the_command_and_its_environment() -> None:
    assert play()["ports"] == {8080: "toolbox\n"}
    assert play("web", "80")["ports"] == {80: "toolbox\n"}
    command = "sh", "-c", "echo $PAGE from $(hostname) > /www/index.html; exec web 8080"
    played = play(*command, envFrom=[{"configMapRef": {"name": "settings"}}])
    assert played["ports"] == {8080: "hello from p\n"}
    assert "PAGE=hello\n" in played["commands"]["env"]


def test_settings_that_are_missing_are_waited_for() -> None:
    key = {"name": "login", "key": "password"}
    assert "X=swordfish\n" in play(env=[{"name": "X", "valueFrom": {"secretKeyRef": key}}])["commands"]["env"]
    with pytest.raises(MissingConfigError, match="key user in secret login"):
        play(env=[{"name": "X", "valueFrom": {"secretKeyRef": {**key, "key": "user"}}}])
    with pytest.raises(MissingConfigError, match='configmap "other" not found'):
        play(envFrom=[{"configMapRef": {"name": "other"}}])
    assert play(envFrom=[{"configMapRef": {"name": "other", "optional": True}}])["ports"]


@pytest.mark.parametrize(
    ("played", "state", "code"),
    [
        (play("sh", "-c", "echo ${NAME:?is not set}; exec web"), "CrashLoopBackOff", 2),
        (play("sh", "-c", "echo so; exit 3"), "CrashLoopBackOff", 3),
        (play("date"), "CrashLoopBackOff", 0),
        (play("sh", "-c", "dd bs=60M; web 80", resources={"limits": {"memory": "32Mi"}}), "OOMKilled", 137),
        (play("sh", "-c", "dd bs=60M; web 80", resources={"limits": {"memory": "64Mi"}}), None, None),
        (play(image="skiff.local/tolbox"), "ImagePullBackOff", None),
        (play(image="example.org/web"), None, None),
        (play("sleep", "9"), None, None),
        (play(livenessProbe=asking(80)), "CrashLoopBackOff", 137),
        (play(livenessProbe=asking("http"), ports=[{"name": "http", "containerPort": 8080}]), None, None),
        (play(readinessProbe=asking(8080, "/health")), "NotReady", None),
        (play(readinessProbe=asking(80)), "NotReady", None),
        (play("sh", "-c", "sleep 60; web 80", livenessProbe=asking(80)), "CrashLoopBackOff", 137),
        (
            play(
                "sh", "-c", "sleep 60; web 80", livenessProbe=asking(80), startupProbe={**PROBE, "failureThreshold": 9}
            ),
            None,
            None,
        ),
    ],
)
def test_simulated_failures(played: dict[str, Any], state: str | None, code: int | None) -> None:
    assert (played.get("state"), played.get("exit_code")) == (state, code)
