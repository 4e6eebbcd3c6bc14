"""Serving: applications that sleep until somebody requests them."""

from __future__ import annotations

import re
from collections import Counter
from functools import partial

import pytest

from tests.e2e.cluster import NODE_IP, eventually
from tests.e2e.software.trial import Object, Trial, documents

pytestmark = pytest.mark.opt_in("SKIFF_TEST_SOFTWARE")
#: Each of Knative's two Gateways is one of skiff's.
GATEWAY = """
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: PLACE, namespace: knative-serving}
spec:
  gatewayClassName: skiff
  listeners: [{name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}]
"""
SETTINGS = {
    "config-domain": {"example.com": ""},
    "config-network": {"ingress-class": "gateway-api.ingress.networking.knative.dev"},
    "config-gateway": {
        f"{place}-gateways": f"[{{class: skiff, gateway: knative-serving/{place}}}]" for place in ("external", "local")
    },
}
#: As in the tutorial, with a shorter time until it sleeps.
HELLO = """
apiVersion: serving.knative.dev/v1
kind: Service
metadata: {name: hello}
spec:
  template:
    metadata:
      annotations: {autoscaling.knative.dev/window: 10s}
    spec:
      containers:
      - image: ko.local/helloworld:1
        ports: [{containerPort: 8080}]
        env: [{name: TARGET, value: World}]
"""
SPLIT = """
  traffic: [{latestRevision: true, percent: 50}, {revisionName: hello-00001, percent: 50}]
"""
WEB = """#!/bin/sh
trap 'exit 0' TERM
mkdir /tmp/www
printf 'Hello %s!' "$TARGET" > /tmp/www/index.html
httpd -f -p "$PORT" -h /tmp/www &
wait $!
"""


def install(trial: Trial) -> None:
    """Knative Serving, and its ingress for the Gateway API, from their own manifests."""
    objects: list[Object] = []
    for project, directory in (("serving", "config/core"), ("net-gateway-api", "config")):
        files = sorted((trial.sources / project / directory).rglob("*.yaml"))
        text = "\n---\n".join(file.read_text() for file in files)
        for program in sorted(set(re.findall(rf"ko://knative.dev/{project}/cmd/([a-z]+)", text))):
            trial.built(
                f"ko.local/{project}/{program}:1", f"{project}/bin/{program}", "USER 65532", destination="ko-app"
            )
        objects += documents(re.sub(r"ko://knative.dev/([a-z-]+)/cmd/([a-z]+)", r"ko.local/\1/\2:1", text))
    for manifest in objects:
        if manifest["kind"] == "ConfigMap":
            manifest["data"] |= SETTINGS.get(manifest["metadata"]["name"], {})
    definitions = [manifest for manifest in objects if manifest["kind"] == "CustomResourceDefinition"]
    trial.apply(*definitions)
    trial.wait("condition=Established", "customresourcedefinition", "--all")
    trial.apply(*(manifest for manifest in objects if manifest not in definitions))
    trial.apply(*(GATEWAY.replace("PLACE", place) for place in ("external", "local")))
    place = ("-n", "knative-serving")
    trial.kubectl("wait", *place, "--for=condition=Available", "deployment", "--all", "--timeout=180s", timeout=200)


def test_knative(trial: Trial) -> None:
    """Scales to zero and back and splits traffic, through skiff's Gateways. No request fails when the activator and
    controller are deleted.
    """
    trial.program = "Knative Serving, August 2026"
    trial.changed.append("names of images, as its own `ko` does")
    install(trial)
    (trial.directory / "hello/bin").mkdir(parents=True)
    (script := trial.directory / "hello/bin/hello").write_text(WEB)
    script.chmod(0o755)
    lines = ('ENTRYPOINT ["/bin/hello"]', "USER 65532")
    trial.image("ko.local/helloworld:1", trial.directory / "hello", base="skiff.local/toolbox:latest", lines=lines)
    trial.apply(HELLO, remove=False)
    trial.wait("condition=Ready", "ksvc/hello")
    cluster, host = trial.kubectl.cluster, trial.field("ksvc/hello", ".status.url").removeprefix("http://")
    ask = ("curl", "-sS", "--max-time", "60", "-w", " %{http_code}\\n", f"-HHost: {host}", f"http://{NODE_IP}")
    assert cluster.run(*ask).stdout == "Hello World! 200\n"
    client = ("client", "--image=skiff.local/toolbox:latest", "--image-pull-policy=IfNotPresent")
    trial.kubectl("run", "-n", trial.namespace, *client)
    trial.wait("condition=Ready", "pod/client")
    assert trial.inside("client", "wget", "-qO-", f"http://hello.{trial.namespace}") == "Hello World!"
    pods = partial(trial.kubectl.pods, trial.namespace, "serving.knative.dev/service=hello")
    eventually(lambda: not pods(), "it sleeps", 120)
    assert cluster.run(*ask).stdout == "Hello World! 200\n"

    responses, loop = trial.directory / "answers", 'while sleep 0.05; do "$@" 2>&1 || echo; done'
    with responses.open("w") as file, cluster.popen("sh", "-c", loop, "sh", *ask, stdout=file) as asking:
        try:
            trial.apply(HELLO.replace("World", "Knative").rstrip() + SPLIT, remove=False)
            trial.wait("condition=Ready", "ksvc/hello")
            eventually(lambda: "Knative" in responses.read_text(), "the second revision answers")
            place = ("-n", "knative-serving")
            trial.kubectl("delete", "pod", *place, "-l", "app in (activator, controller)", "--wait=false")
            trial.rollout("deployment/activator", "deployment/controller", namespace="knative-serving")
            eventually(lambda: len(responses.read_text().splitlines()) > 600, "there are many answers")
        finally:
            asking.terminate()
    counts = Counter(responses.read_text().splitlines())
    assert set(counts) == {"Hello World! 200", "Hello Knative! 200"}, counts
    trial.kubectl("delete", "-n", trial.namespace, "ksvc/hello", "--cascade=foreground", "--timeout=60s")
