"""What watches a cluster: discovery, metrics, and the permissions for them."""

from __future__ import annotations

import json
import re
from functools import partial
from typing import Any
from urllib.parse import urlencode

import pytest
import yaml

from tests.e2e.cluster import ROOT, eventually
from tests.e2e.software.images import CONDA, conda, debian, version
from tests.e2e.software.trial import Object, Trial, documents

pytestmark = pytest.mark.opt_in("SKIFF_TEST_SOFTWARE")
PROMETHEUS = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: prometheus}
spec:
  selector: {matchLabels: {app: prometheus}}
  template:
    metadata: {labels: {app: prometheus}}
    spec:
      serviceAccountName: prometheus
      securityContext: {runAsUser: 1000, runAsNonRoot: true}
      containers:
      - name: prometheus
        image: prometheus
        imagePullPolicy: IfNotPresent
        command: [prometheus, --config.file=/etc/config/prometheus-kubernetes.yml, --storage.tsdb.path=/data]
        ports: [{containerPort: 9090}] # where it scrapes itself, as it does all pods
        volumeMounts: [{name: config, mountPath: /etc/config}, {name: data, mountPath: /data}]
        readinessProbe: {httpGet: {path: /-/ready, port: 9090}, periodSeconds: 1}
      volumes: [{name: config, configMap: {name: prometheus}}, {name: data, emptyDir: {}}]
"""


def test_prometheus(trial: Trial) -> None:
    """Discovers and scrapes the apiserver, node and pods with its example configuration, also after a restart."""
    root = conda(trial.directory, "prometheus")  # Debian's cannot query a cluster
    trial.program = f"Prometheus {version('prometheus', root)}"
    trial.image("docker.io/library/prometheus:latest", root, lines=[CONDA])
    examples = trial.sources / "prometheus/documentation/examples"
    in_namespace = ("-n", trial.namespace)
    trial.apply(
        (examples / "rbac-setup.yml").read_text().replace("namespace: default", f"namespace: {in_namespace[1]}")
    )
    configuration = yaml.safe_load((examples / "prometheus-kubernetes.yml").read_text())
    configuration["global"] = {"scrape_interval": "5s"}
    trial.changed.append("`keep_dropped_targets`, which is newer than this version; the file with the kubelet CA")
    for job in configuration["scrape_configs"]:
        if job["kubernetes_sd_configs"] == [{"role": "node"}]:
            job["tls_config"]["ca_file"] = "/etc/config/ca.crt"
    ca = trial.kubectl.json("get", "configmap", "-n", "kube-system", "kubelet-serving-ca")["data"]
    files = {**ca, "prometheus-kubernetes.yml": yaml.safe_dump(configuration)}
    trial.apply(
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "prometheus"}, "data": files}, PROMETHEUS
    )

    def ask(query: str) -> list[dict[str, str]]:
        """The labels of each series in the response."""
        address = trial.field("pods -l app=prometheus", ".items[0].status.podIP")
        url = f"http://{address}:9090/api/v1/query?{urlencode({'query': query})}"
        response = json.loads(trial.kubectl.cluster.run("curl", "-s", url).stdout)
        return [series["metric"] for series in response["data"]["result"]]

    expected = {f"kubernetes-{job}" for job in ("apiservers", "nodes", "cadvisor", "pods")}
    memory = f'container_memory_working_set_bytes{{namespace="{trial.namespace}",container="prometheus"}} > 1e6'
    for _ in range(2):
        trial.rollout("deployment/prometheus")
        eventually(
            lambda: expected <= {series["job"] for series in ask("up == 1")}, "apiserver, nodes and pods are scraped"
        )
        eventually(lambda: ask(memory), "it knows its own memory")
        trial.kubectl("delete", "pod", *in_namespace, "-l", "app=prometheus")


GUIDES = """
rbac/prometheus-operator/prometheus-operator-cluster-role
rbac/prometheus-operator/prometheus-operator-cluster-role-binding
rbac/prometheus-operator/prometheus-operator-service-account
rbac/prometheus-operator/prometheus-operator-deployment
rbac/prometheus/prometheus-cluster-role
rbac/prometheus/prometheus-cluster-role-binding
rbac/prometheus/prometheus-service-account
user-guides/getting-started/example-app-deployment
user-guides/getting-started/example-app-service
user-guides/getting-started/example-app-service-monitor
user-guides/alerting/alertmanager-example
user-guides/alerting/alertmanager-example-service
user-guides/alerting/prometheus-example
user-guides/alerting/prometheus-example-rules
"""


def test_prometheus_operator(trial: Trial) -> None:
    """A ServiceMonitor and an alert with two Prometheus and three Alertmanager replicas. Survives pod deletions and
    scales up.
    """
    source = trial.sources / "prometheus-operator"
    trial.program = f"Prometheus operator {(source / 'VERSION').read_text().strip()}"
    server = conda(trial.directory / "prometheus", "prometheus")
    trial.image("docker.io/library/prometheus:latest", server, lines=[CONDA, 'ENTRYPOINT ["prometheus"]'])
    alerts = debian(trial.directory / "alertmanager", "prometheus-alertmanager")
    trial.image("docker.io/library/alertmanager:latest", alerts, lines=['ENTRYPOINT ["prometheus-alertmanager"]'])
    versions = {"Prometheus": version("prometheus", server), "Alertmanager": version("prometheus-alertmanager")}
    application = debian(trial.directory / "application", "prometheus-node-exporter")
    start = 'ENTRYPOINT ["prometheus-node-exporter", "--web.listen-address=:8080"]'
    deployment = yaml.safe_load(
        (source / "example/user-guides/getting-started/example-app-deployment.yaml").read_text()
    )
    trial.image(deployment["spec"]["template"]["spec"]["containers"][0]["image"], application, lines=[start])
    operator = (source / "example/rbac/prometheus-operator/prometheus-operator-deployment.yaml").read_text()
    for name, program in (("prometheus-operator", "operator"), ("prometheus-config-reloader",) * 2):
        image = re.findall(rf"quay\.io/\S+/{name}:\S+", operator)[0]
        trial.built(image, f"prometheus-operator/bin/{program}", destination="bin")
    trial.changed.append("the versions of Prometheus and Alertmanager")
    trial.apply(*sorted((source / "example/prometheus-operator-crd").glob("*.yaml")))
    objects: list[Object] = []
    for path in GUIDES.split():
        text = (source / f"example/{path}.yaml").read_text()
        objects += documents(text.replace("namespace: default", f"namespace: {trial.namespace}"))
    for manifest in objects:
        if manifest["kind"] in versions:
            manifest["spec"] |= {
                "version": versions[manifest["kind"]],
                "image": manifest["kind"].lower(),
                "imagePullPolicy": "IfNotPresent",
            }
    trial.apply(*objects)
    in_namespace = ("-n", trial.namespace)

    def ready(kind: str, count: int) -> None:
        what = f"{kind}/example"
        eventually(lambda: trial.field(what, ".status.availableReplicas") == str(count), f"{count} of {what}", 180)

    def get(pod: str, port: int, path: str) -> Any:
        address = trial.field(f"pod/{pod}", ".status.podIP")
        return json.loads(trial.kubectl.cluster.run("curl", "-sg", f"http://{address}:{port}/api/{path}").stdout)

    def works() -> None:
        reported = [f"alertmanager-example-{number}" for number in range(3)]
        path = "v2/alerts?filter=alertname=ExampleAlert"
        eventually(lambda: all(get(peer, 9093, path) for peer in reported), "all know the alert")
        path = "v1/query?query=sum(up{job='example-app'})"
        query = partial(get, "prometheus-example-1", 9090, path)
        eventually(lambda: query()["data"]["result"][0]["value"][1] == "3", "three are watched")

    ready("prometheus", 2)
    ready("alertmanager", 3)
    works()
    lost = ("prometheus-example-1", "alertmanager-example-2")
    trial.kubectl("delete", "pod", *in_namespace, *lost, "--wait=false")
    trial.kubectl("delete", "pod", *in_namespace, "-l", "app.kubernetes.io/name=prometheus-operator", "--wait=false")
    trial.kubectl("patch", "prometheus/example", *in_namespace, "--type=merge", '-p={"spec":{"replicas":3}}')
    ready("prometheus", 3)
    works()
    monitor = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/monitoring.md").read_text(), re.DOTALL)[0]
    trial.apply(monitor)
    everything = {"serviceMonitorSelector": {"matchLabels": None}, "serviceMonitorNamespaceSelector": {}}
    trial.kubectl(
        "patch", "prometheus/example", *in_namespace, "--type=merge", f"-p={json.dumps({'spec': everything})}"
    )
    path = "v1/query?query=count(up{job=~'kube-(scheduler|controller-manager|proxy)'}==1)".replace("==", "%3D%3D")
    eventually(lambda: get("prometheus-example-1", 9090, path)["data"]["result"][0]["value"][1] == "3", "the control "
        "plane is watched", 180)  # fmt: skip


def test_kube_state_metrics(trial: Trial) -> None:
    """Shards cover every pod with two and three replicas, and after a pod deletion."""
    trial.program = "kube-state-metrics 2.18, a fork with its libraries"
    source = trial.sources / "kube-state-metrics"
    files = sorted((source / "examples/autosharding").glob("*.yaml"))
    objects = [manifest for file in files for manifest in documents(file) if manifest["kind"] != "Kustomization"]
    workload = next(manifest for manifest in objects if manifest["kind"] == "StatefulSet")
    container = workload["spec"]["template"]["spec"]["containers"][0]
    # Its shards filter bookmarks, too, with which newer clients end a list.
    container["env"].append({"name": "KUBE_FEATURE_WatchListClient", "value": "false"})
    trial.changed.append("lists as its own version of client-go asks for them; it was built with a newer one")
    image = container["image"]
    trial.built(image, "kube-state-metrics/bin/kube-state-metrics", destination="")
    trial.apply(*objects)
    # A hash of its UID assigns a pod to a shard, so with few pods a shard often has none.
    gated = {"schedulingGates": [{"name": "never"}], "containers": [{"name": "main", "image": image}]}
    trial.apply(*({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"p{n}"}, "spec": gated} for n in range(40)))
    in_namespace = ("-n", "kube-system")

    def pods() -> list[int]:
        """How many pods each shard tells of."""
        address = trial.kubectl("get", "pods", *in_namespace, "-l", "app.kubernetes.io/name=kube-state-metrics",
            "-o=jsonpath={.items[*].status.podIP}").stdout.split()  # fmt: skip
        texts = [trial.kubectl.cluster.run("curl", "-s", f"http://{ip}:8080/metrics").stdout for ip in address]
        return [text.count("\nkube_pod_info{") for text in texts]

    def complete(shards: int) -> bool:
        counted, there = pods(), len(trial.kubectl.json("get", "pods", "-A")["items"])
        return len(counted) == shards and 0 not in counted and sum(counted) == there

    trial.rollout("statefulset/kube-state-metrics", namespace="kube-system")
    eventually(lambda: complete(2), "two shards know all pods")
    trial.kubectl("scale", *in_namespace, "statefulset/kube-state-metrics", "--replicas=3")
    eventually(lambda: complete(3), "three shards know all pods")
    trial.kubectl("delete", "pod", *in_namespace, "kube-state-metrics-1")
    eventually(lambda: complete(3), "three shards know all pods again")


def test_k9s(trial: Trial) -> None:
    """Lists pods, shows logs and deletes a pod, with edit permission in one namespace."""
    program = trial.sources / "k9s/bin/k9s"
    run = trial.kubectl.cluster.run
    trial.program = f"k9s {re.findall(r'([0-9.]{5,})', run(program, 'version', '--short').stdout)[0]}"
    admin = yaml.safe_load(trial.kubectl.cluster.kubeconfig.read_text())
    admin["users"][0]["user"] = {"token": trial.editor("somebody")}
    (trial.directory / "config").write_text(yaml.safe_dump(admin))
    say = "while true; do echo still here; sleep 1; done"
    web = ("deployment", "web", "--image=skiff.local/toolbox:latest", "-n", trial.namespace, "--", "sh", "-c", say)
    trial.kubectl("create", *web)
    trial.rollout("deployment/web")
    terminal = ("tmux", "-L", trial.namespace)
    own = (f"HOME={trial.directory}", f"KUBECONFIG={trial.directory}/config", "LC_ALL=C.UTF-8", "TERM=xterm-256color")
    run(
        *terminal,
        "new-session",
        "-d",
        "-x",
        "200",
        "-y",
        "40",
        "env",
        *own,
        program,
        "-n",
        trial.namespace,
        "-c",
        "pods",
    )
    trial.afterwards.append(partial(run, *terminal, "kill-server", check=False))

    def shows(text: str) -> None:
        trial.says(text, lambda: run(*terminal, "capture-pane", "-p").stdout)

    def press(*keys: str) -> None:
        run(*terminal, "send-keys", *keys)

    first = trial.field("pods", ".items[0].metadata.name")
    shows(first)
    press("l")
    shows("still here")
    press("Escape")
    shows("RESTARTS")  # the title of the log has the pod's name too
    press("C-d")
    shows("Delete")
    press("Tab", "Enter")
    second = eventually(
        lambda: set(trial.field("pods", ".items[*].metadata.name").split()) - {first}, "there is another pod"
    )
    shows(second.pop())
