"""`make test SUITE=traefik`: files for k3s, first on skiff's own classes, then with deploy/samples/traefik.yaml."""

import os
import shutil
from pathlib import Path

import pytest
import yaml

from tests.e2e.cluster import NODE_IP, ROOT, Cluster, Kubectl, eventually
from tests.e2e.software.images import copy_with_libraries, load

pytestmark = pytest.mark.opt_in("SKIFF_TEST_TRAEFIK")
APPLICATION = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {storageClassName: local-path, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
  containers:
  - name: web
    image: skiff.local/toolbox:latest
    imagePullPolicy: IfNotPresent
    command: [sh, -c, echo hello >/data/index.html && exec httpd -f -h /data]
    volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  ingressClassName: traefik
  rules:
  - host: ingress.test
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
---
apiVersion: traefik.io/v1alpha1
kind: IngressRoute
metadata: {name: web}
spec:
  routes: [{kind: Rule, match: Host(`route.test`), services: [{name: web, port: 80}]}]
---
apiVersion: helm.cattle.io/v1
kind: HelmChartConfig
metadata: {name: traefik, namespace: kube-system}
spec:
  valuesContent: |
    ports:
      extra: {port: 9090, exposedPort: 9090, expose: {default: true}}
"""


def install_sample(cluster: Cluster, manifests: Path, scratch: Path) -> None:
    """Installs the sample with a local copy of its chart, and an image made from the `traefik` on PATH."""
    shutil.copytree(os.environ["SKIFF_TEST_TRAEFIK"], manifests / "chart")
    chart = yaml.safe_load((manifests / "chart/Chart.yaml").read_text())
    sample = yaml.safe_load((ROOT / "deploy/samples/traefik.yaml").read_text())
    assert chart["version"] == sample["spec"]["version"], "CHART must have the sample's version"
    copy_with_libraries(str(shutil.which("traefik")), scratch, "traefik")
    load(cluster, f"docker.io/traefik:{chart['appVersion']}", scratch, lines=['ENTRYPOINT ["/traefik"]'])
    cluster.skiff("addons", "disable", "ingress")
    sample["spec"] |= {"repo": "", "chart": "./chart"}
    (manifests / "traefik.yaml").write_text(yaml.safe_dump(sample))


@pytest.mark.timeout(900)
def test_aliases_and_then_the_sample(cluster: Cluster, newest: Kubectl, tmp_path: Path) -> None:
    def responds(host: str, origin: str = f"http://{NODE_IP}") -> bool:
        return cluster.run("curl", "-skm5", "--noproxy", "*", f"-HHost: {host}", origin).stdout == "hello\n"

    manifests = cluster.directory.with_name("manifests")
    manifests.mkdir()
    (manifests / "application.yaml").write_text(APPLICATION)
    cluster.skiff("up", "--no-kubeconfig", f"--manifests-dir={manifests}")
    eventually(lambda: responds("ingress.test"), "the Ingress on skiff's proxy")
    newest("patch", "pvc/data", "--dry-run=server", '-p={"spec": {"resources": {"requests": {"storage": "2Mi"}}}}')
    assert cluster.skiff("manifests", "list", check=False).stdout.count("samples/traefik.yaml") == 2

    install_sample(cluster, manifests, tmp_path)
    cluster.skiff("manifests", "apply")
    newest("rollout", "status", "deployment/traefik", "-n=kube-system", "--timeout=100s")
    origins = f"http://{NODE_IP}", f"https://{NODE_IP}", f"http://{NODE_IP}:9090"
    hosts = "ingress.test", "route.test"
    eventually(lambda: all(responds(host, origin) for host in hosts for origin in origins), "responses from Traefik")
    eventually(lambda: NODE_IP in newest("get", "ingress/web").stdout, "the Ingress's address")
