"""Pipelines, serving and queues: programs with webhooks, custom resources and leaders."""

from __future__ import annotations

import json
import re

import pytest
import yaml

from tests.e2e.cluster import eventually
from tests.e2e.software.images import debian
from tests.e2e.software.trial import Trial, documents

pytestmark = pytest.mark.opt_in("SKIFF_TEST_SOFTWARE")
HELLO = """
apiVersion: tekton.dev/v1
kind: Task
metadata: {name: hello}
spec:
  params: [{name: username, type: string}]
  steps:
  - name: echo
    image: mirror.gcr.io/ubuntu
    script: |
      #!/usr/bin/env bash
      echo "Hello $(params.username)!"
---
apiVersion: tekton.dev/v1
kind: Pipeline
metadata: {name: hello-twice}
spec:
  params: [{name: username, type: string}]
  tasks:
  - {name: first, taskRef: {name: hello}, params: [{name: username, value: $(params.username)}]}
  - {name: second, runAfter: [first], taskRef: {name: hello}, params: [{name: username, value: again}]}
---
apiVersion: tekton.dev/v1
kind: PipelineRun
metadata: {name: hello-run}
spec:
  pipelineRef: {name: hello-twice}
  params: [{name: username, value: Tekton}]
"""
#: The project's own examples that run.
EXAMPLES = (
    "taskruns/sidecar-ready",
    "taskruns/task-result",
    "taskruns/workspace",
    "pipelineruns/pipelinerun-results",
    "pipelineruns/workspace-from-volumeclaimtemplate",
)


def test_tekton(trial: Trial) -> None:
    """Runs the tutorial's pipeline and five examples. Runs and webhook validation survive deleting their pods."""
    source = trial.sources / "pipeline"
    trial.program = "Tekton Pipelines, August 2026"
    trial.changed += [
        "names of images, as its own `ko` does, and of the one with a shell",
        "no autoscaler for the webhook",
    ]
    system = debian(trial.directory / "ubuntu", "curl", "jq", "tini")
    (system / "sbin/tini").symlink_to("/usr/bin/tini")
    trial.image(ubuntu := "mirror.gcr.io/ubuntu:latest", system)
    for name in ("controller", "webhook", "events", "resolvers", "entrypoint", "nop", "workingdirinit"):
        # `nop` takes the place of sidecars that are to end: their own commands must not be in its image.
        base = "scratch" if name == "nop" else ubuntu
        trial.built(f"ko.local/{name}:1", f"pipeline/bin/{name}", destination="ko-app", base=base)
    order = ("100-namespace", "300-crds", ".", "resolvers")
    files = [file for directory in order for file in sorted((source / "config" / directory).glob("*.yaml"))]
    text = "\n---\n".join(file.read_text() for file in files)
    text = re.sub(r"ko://github.com/tektoncd/pipeline/cmd/([a-z]+)", r"ko.local/\1:1", text)
    text = re.sub(r"cgr.dev/chainguard/busybox@\w+:\w+", "skiff.local/toolbox:latest", text)
    objects = [manifest for manifest in documents(text) if manifest["kind"] != "HorizontalPodAutoscaler"]
    trial.apply(*objects)
    for place in ("tekton-pipelines", "tekton-pipelines-resolvers"):
        trial.kubectl(
            "wait", "-n", place, "--for=condition=Available", "deployment", "--all", "--timeout=180s", timeout=200
        )
    trial.apply(HELLO, remove=False)
    trial.kubectl("delete", "pod", "-n", "tekton-pipelines", "-l", "app=tekton-pipelines-controller", "--wait=false")
    trial.wait("condition=Succeeded", "pipelinerun/hello-run", seconds=240)
    logs = trial.kubectl("logs", "-n", trial.namespace, "-l", "tekton.dev/pipelineTask=first", "-c", "step-echo").stdout
    assert logs == "Hello Tekton!\n"
    for name in EXAMPLES:
        example = (source / f"examples/v1/{name}.yaml").read_text()
        text = re.sub(r"image: mirror\S+", "image: mirror.gcr.io/ubuntu", example)
        trial.kubectl("create", "-n", trial.namespace, "-f", "-", input=text)
    for kind in ("taskrun", "pipelinerun"):
        trial.wait("condition=Succeeded", kind, "--all", seconds=300)
    wrong = {"apiVersion": "tekton.dev/v1", "kind": "Task", "metadata": {"name": "wrong"}, "spec": {"steps": []}}

    def refused() -> bool:
        create_result = trial.kubectl(
            "create", "-n", trial.namespace, "-f", "-", input=yaml.safe_dump(wrong), check=False
        )
        return 'admission webhook "validation.webhook.pipeline.tekton.dev" denied the request' in create_result.stderr

    assert refused()
    trial.kubectl("delete", "pod", "-n", "tekton-pipelines", "-l", "app=tekton-pipelines-webhook")
    eventually(refused, "it refuses again")


def test_kueue(trial: Trial) -> None:
    """Queues and preempts Jobs in the order of its Visibility API, across a controller restart. Jobs still run after
    uninstalling it.
    """
    source = trial.sources / "kueue"
    trial.program = "Kueue, August 2026"
    trial.changed += ["the image is not pulled `Always`", "a hundredth of the CPU for Jobs and queue"]
    manifest = trial.kubectl("kustomize", str(source / "config/default")).stdout
    manifest = manifest.replace("imagePullPolicy: Always", "imagePullPolicy: IfNotPresent")
    trial.built(re.findall(r"image: (\S+/kueue:\S+)", manifest)[0], "kueue/bin/manager", "USER 65532", destination="")
    job = next(documents(source / "examples/getting-started/quick-start-job.yaml"))
    container = job["spec"]["template"]["spec"]["containers"][0]
    (empty := trial.directory / "empty").mkdir()
    trial.image(container["image"], empty, base="skiff.local/toolbox:latest")
    trial.apply(manifest)
    trial.rollout("deployment/kueue-controller-manager", namespace="kueue-system", seconds=240)
    setup = (source / "examples/getting-started/quick-start-setup.yaml").read_text()
    flavor, queue, local = documents(setup.replace('namespace: "default"', "").replace("Quota: 9\n", "Quota: 90m\n"))
    queue["spec"]["preemption"] = {"withinClusterQueue": "LowerPriority"}
    urgent = {"apiVersion": queue["apiVersion"], "kind": "WorkloadPriorityClass", "metadata": {"name": "urgent"}}
    trial.apply(flavor, queue, local, {**urgent, "value": 1000})

    def submit(name: str, seconds: str, **more: str) -> None:
        container["args"] = ["-c", f"sleep {seconds}"]
        container["resources"]["requests"]["cpu"] = "10m"
        labels = job["metadata"]["labels"] | {f"kueue.x-k8s.io/{key}": value for key, value in more.items()}
        trial.apply({**job, "metadata": {"name": name, "labels": labels}}, remove=False)

    def waiting() -> list[str]:
        place = "/apis/visibility.kueue.x-k8s.io/v1beta2/clusterqueues/cluster-queue/pendingworkloads"
        items = json.loads(trial.kubectl("get", "--raw", place).stdout)["items"]
        return [item["metadata"]["ownerReferences"][0]["name"] for item in items]

    submit("sample-job", "30")
    for name in ("a", "b"):
        submit(name, "infinity")
        trial.wait("jsonpath={.status.ready}=3", f"job/{name}")
    for name in ("c", "d"):
        submit(name, "infinity")
    first, second = eventually(lambda: len(found := waiting()) == 2 and found, "two Jobs wait")
    trial.wait("condition=Complete", "job/sample-job")
    trial.wait("jsonpath={.status.ready}=3", f"job/{first}")
    assert waiting() == [second]
    trial.kubectl("delete", "pod", "-n", "kueue-system", "-l", "control-plane=controller-manager")
    trial.rollout("deployment/kueue-controller-manager", namespace="kueue-system")
    moved = ("label", "--overwrite", "-n", trial.namespace, f"job/{first}", "kueue.x-k8s.io/queue-name=other")
    assert 'admission webhook "vjob.kb.io" denied the request' in trial.kubectl(*moved, check=False).stderr
    submit("urgent", "30", **{"priority-class": "urgent"})
    (stopped,) = eventually(lambda: set(waiting()) - {second, "urgent"}, "another Job waits again")
    trial.wait("jsonpath={.spec.suspend}=true", f"job/{stopped}")
    trial.wait("condition=Complete", "job/urgent")
    eventually(lambda: len(waiting()) == 1, "one of both runs")
    for kind in ("job", "localqueue", "clusterqueue", "resourceflavor"):
        trial.kubectl("delete", "-n", trial.namespace, kind, "--all", "--timeout=60s")
    trial.kubectl("delete", "-f", "-", "--ignore-not-found", "--timeout=180s", input=manifest, timeout=200)
    submit("free", "1")
    trial.wait("condition=Complete", "job/free")
