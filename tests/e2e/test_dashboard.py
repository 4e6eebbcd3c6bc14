"""`make test-dashboard`: the dashboard's buttons, plots, logs and terminal on real containers, in Chromium.

With PICTURES=FOLDER it also takes the pictures of docs/dashboard.md that need a whole cluster.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Error, Page, expect, sync_playwright

from kubeclient.kubeconfig import KubeConfig
from tests.e2e.cluster import SKIFF, Cluster, Kubectl, eventually, need

TIMEOUT_MS = 90_000
PICTURES = os.environ.get("SKIFF_PICTURES", "")
GROUP = "shop.example.com"
WIDGETS: dict[str, Any] = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": f"widgets.{GROUP}"},
    "spec": {
        "group": GROUP,
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
                "additionalPrinterColumns": [{"name": "Colour", "type": "string", "jsonPath": ".spec.colour"}],
            }
        ],
    },
}


@pytest.fixture
def browser(cluster: Cluster, tmp_path: Path) -> Iterator[Browser]:
    """Chromium inside the cluster's network; the test talks to it through pipes."""
    program = shutil.which("chromium")
    need(program is not None, "chromium is missing: `make test-browser` installs it on Debian")
    inside = tmp_path / "chromium"
    inside.write_text(f'#!/bin/sh\nexec {" ".join(cluster.prefix)} {program} "$@"\n')
    inside.chmod(0o755)
    with sync_playwright() as playwright:
        running = playwright.chromium.launch(executable_path=inside, args=["--no-sandbox", "--no-proxy-server"])
        yield running
        running.close()


@pytest.fixture
def token(cluster: Cluster) -> Iterator[str]:
    """That of `skiff dashboard`, which ends with the command."""
    command = cluster.popen(SKIFF, "dashboard", f"--state-dir={cluster.directory}", stdout=subprocess.PIPE)
    assert command.stdout is not None
    try:
        yield next(line.strip() for line in command.stdout if line.startswith("ey"))
    finally:
        command.send_signal(signal.SIGINT)
        assert command.wait(60) == 0


def visit(browser: Browser, cluster: Cluster, token: str, place: str, **options: Any) -> Page:
    """Logs in."""
    server = KubeConfig.load(cluster.kubeconfig).server
    context = browser.new_context(ignore_https_errors=True, base_url=server, **options)
    context.set_default_timeout(TIMEOUT_MS)
    page = context.new_page()
    go(page, place)
    page.get_by_label("Token").fill(token)
    page.get_by_role("button", name="Log in").click()
    page.get_by_role("button", name="Account").wait_for()
    return page


def picture(page: Page, name: str) -> None:
    if PICTURES:
        page.screenshot(path=Path(PICTURES) / f"{name}.png")


def go(page: Page, place: str) -> None:
    """Chromium gives up loading when an interface of the node appears or goes, as with each pod."""
    for _ in range(10):
        try:
            page.goto(f"/ui/#!/{place}")
        except Error as error:
            if "ERR_NETWORK_CHANGED" not in error.message:
                raise
        else:
            return
    pytest.fail(f"the network never rests: {place}")


def choose(page: Page, place: str, action: str) -> None:
    go(page, place)
    page.get_by_role("button", name="Actions").click()
    page.get_by_role("menuitem", name=action).click()


@pytest.mark.timeout(900)
def test_every_button_on_a_real_cluster(
    browser: Browser, cluster: Cluster, newest: Kubectl, namespace: str, token: str
) -> None:
    expect.set_options(timeout=TIMEOUT_MS)
    page = visit(browser, cluster, token, f"map?namespace={namespace}", viewport={"width": 1280, "height": 860})
    expect(page.get_by_role("button", name="kubelet on e2e")).to_be_visible()

    def kubectl(*words: str, **more: Any) -> str:
        return newest("-n", namespace, *words, **more).stdout

    def read(what: str) -> Any:
        return newest.json("get", what, "-n", namespace)

    kubectl("create", "deployment", "web", "--image=skiff.local/toolbox", "--port=8080", "--replicas=2")
    kubectl("expose", "deployment", "web")
    expect(page.get_by_text("binds a pod to a node").first).to_be_visible()
    picture(page, "map")
    expect(page.get_by_text("reports that the pod is Ready")).to_be_visible()
    expect(page.get_by_text("lists the pod behind the Service web").first).to_be_visible()
    if PICTURES:
        page.get_by_text("From apply to Ready").scroll_into_view_if_needed()
        page.locator(".way").scroll_into_view_if_needed()
        picture(page, "way")

    web = f"apps/deployments/{namespace}/web"
    choose(page, web, "Restart")
    eventually(lambda: "annotations" in read("deployment/web")["spec"]["template"]["metadata"], "the restart")
    kubectl("rollout", "status", "deployment/web")
    go(page, web)
    page.get_by_role("button", name="Roll back").click()
    eventually(
        lambda: "annotations" not in read("deployment/web")["spec"]["template"]["metadata"], "the earlier template"
    )
    choose(page, web, "Pause")
    eventually(lambda: read("deployment/web")["spec"]["paused"], "the pause")
    choose(page, web, "Resume")
    eventually(lambda: not read("deployment/web")["spec"].get("paused"), "the end of the pause")

    choose(page, "nodes/e2e", "Cordon")
    eventually(lambda: newest.json("get", "node", "e2e")["spec"].get("unschedulable"), "the cordon")
    choose(page, "nodes/e2e", "Uncordon")
    eventually(lambda: not newest.json("get", "node", "e2e")["spec"].get("unschedulable"), "its end")

    kubectl("create", "cronjob", "tidy", "--image=skiff.local/toolbox", "--schedule=0 0 1 1 *", "--", "true")
    choose(page, f"batch/cronjobs/{namespace}/tidy", "Run now")
    eventually(lambda: [job for job in read("jobs")["items"] if job["status"].get("succeeded")], "the Job's end")

    pod = newest.pods(namespace, "app=web")[0]["metadata"]["name"]
    go(page, f"pods/{namespace}/{pod}?tab=terminal")
    screen = page.locator(".xterm-rows")
    expect(screen).to_contain_text("#")
    page.keyboard.type("echo to-the-log > /proc/1/fd/1; hostname\r")
    expect(screen).to_contain_text(pod)
    page.get_by_role("tab", name="Logs").click()
    expect(page.get_by_role("log")).to_contain_text("to-the-log")
    page.get_by_role("tab", name="Summary").click()
    expect(page.get_by_role("img", name="Memory over time: now")).to_be_visible()
    go(page, "overview")
    expect(page.get_by_role("img", name="CPU over time: now")).to_be_visible()

    newest("apply", "-f", "-", input=json.dumps(WIDGETS))
    newest("wait", "--for=condition=Established", f"crd/widgets.{GROUP}")
    widget = {"apiVersion": f"{GROUP}/v1", "kind": "Widget", "metadata": {"name": "one"}, "spec": {"colour": "mauve"}}
    kubectl("apply", "-f", "-", input=json.dumps(widget))
    go(page, f"{GROUP}/widgets?namespace={namespace}")
    expect(page.get_by_role("cell", name="mauve")).to_be_visible()

    go(page, "overview")
    page.get_by_role("button", name="Show history").click()
    expect(page.get_by_role("slider", name="Time")).to_be_visible()
    page.get_by_role("link", name="Pods", exact=True).click()
    expect(page.get_by_role("heading", name="Pods")).to_be_visible()
    picture(page, "past")
    phone = visit(browser, cluster, token, "map", viewport={"width": 390, "height": 844}, color_scheme="dark")
    expect(phone.get_by_role("button", name="kubelet on e2e")).to_be_visible()
    picture(phone, "map-phone")
