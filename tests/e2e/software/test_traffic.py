"""What others bring for traffic and secrets."""

from __future__ import annotations

import json
from functools import partial

import pytest
import yaml

from tests.e2e.cluster import NODE_IP, ROOT, eventually
from tests.e2e.software.trial import Trial
from tests.support.hosts.host import network_host

pytestmark = pytest.mark.opt_in("SKIFF_TEST_SOFTWARE")
ROUTE = """
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: hello}
spec:
  ingressClassName: traefik
  rules:
  - host: ingress.example.com
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: hello, port: {number: 80}}}}]}
---
apiVersion: traefik.io/v1alpha1
kind: IngressRoute
metadata: {name: hello}
spec:
  entryPoints: [web]
  routes:
  - {kind: Rule, match: Host(`route.example.com`), services: [{name: hello, port: 80}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: hello}
spec:
  parentRefs: [{name: traefik-gateway}]
  hostnames: [gateway.example.com]
  rules: [{backendRefs: [{name: hello, port: 80}]}]
"""


def test_traefik(trial: Trial) -> None:
    """Its chart serves an Ingress, IngressRoute and HTTPRoute next to skiff's controller, through a restart, upgrade
    and uninstall.
    """
    version_output = trial.kubectl.cluster.run(trial.sources / "traefik/bin/traefik", "version").stdout.split()
    number = version_output[version_output.index("Version:") + 1]
    trial.program = f"Traefik {number}"
    trial.changed.append("the image's version: the one that was at hand")
    trial.built(f"docker.io/traefik:v{number}", "traefik/bin/traefik")
    chart = str(trial.sources / "traefik-helm-chart/traefik")
    flags = (f"--set=image.tag=v{number}", "--set=providers.kubernetesGateway.enabled=true", "--skip-crds")
    trial.apply(*(trial.sources / "traefik-helm-chart/traefik/crds").glob("traefik.io_*.yaml"))
    trial.helm(
        "install",
        "traefik",
        chart,
        *flags,
        "--set=ports.web.exposedPort=8000",
        "--set=ports.websecure.exposedPort=8443",
    )
    trial.rollout("deployment/traefik")
    sample = (ROOT / "deploy/samples/hello.yaml").read_text().replace("nodePort:", "#")
    trial.apply(sample, ROUTE)
    trial.rollout("deployment/hello")

    def answers(host: str) -> bool:
        address = trial.field("service/traefik", ".status.loadBalancer.ingress[0].ip")
        return (
            "hello from" in trial.kubectl.cluster.run("curl", "-s", f"-HHost: {host}", f"http://{address}:8000").stdout
        )

    hosts = ("ingress.example.com", "route.example.com", "gateway.example.com")
    for host in hosts:
        eventually(partial(answers, host), f"{host} answers")
    eventually(lambda: trial.field("ingress/hello", ".status.loadBalancer.ingress[0].ip"), "the Ingress has an address")
    trial.kubectl("delete", "pod", "-n", trial.namespace, "-l", "app.kubernetes.io/name=traefik")
    trial.helm("upgrade", "traefik", chart, "--reuse-values", "--set=deployment.replicas=2", "--wait")
    assert all(answers(host) for host in hosts)
    trial.helm("uninstall", "traefik", "--wait")


POOL = """
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: example, namespace: metallb-system}
spec: {addresses: [10.89.78.100-10.89.78.110]}
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: empty, namespace: metallb-system}
"""


def test_metallb(trial: Trial) -> None:
    """Layer 2 mode replaces the load-balancer add-on. Another host reaches the Service, also after a restart. Its
    webhook rejects an invalid pool.
    """
    trial.program = "MetalLB, May 2026"
    cluster, host = trial.kubectl.cluster, network_host("neighbour")
    trial.afterwards.append(host.close)
    for name in ("controller", "speaker"):
        trial.built(f"quay.io/metallb/{name}:main", f"metallb/bin/{name}")
    cluster.skiff("addons", "disable", "load-balancer")
    trial.afterwards.append(lambda: cluster.skiff("addons", "enable", "load-balancer"))
    cluster.ip(f"link add lan up type veth peer name eth0 netns {host.namespace}", "address add 10.89.78.1/24 dev lan")
    host.ip("address add 10.89.78.2/24 dev eth0", "link set eth0 up")
    trial.apply(manifest := trial.sources / "metallb/config/manifests/metallb-native.yaml")
    workloads = ("deployment/controller", "daemonset/speaker")
    trial.rollout(*workloads, namespace="metallb-system", seconds=240)
    trial.apply(POOL, (ROOT / "deploy/samples/hello.yaml").read_text().replace("type: NodePort", "type: LoadBalancer"))
    trial.rollout("deployment/hello")

    def answers() -> bool:
        host.ip("neighbour flush all")  # it asks for the address again
        return "hello from" in host.sh("curl -sm5 http://10.89.78.100", check=False)

    eventually(answers, "the other host has an answer")
    trial.kubectl("delete", "pod", "-n", "metallb-system", "--all")
    trial.rollout(*workloads, namespace="metallb-system", seconds=240)
    eventually(answers, "it has an answer again")
    address = partial(trial.field, "service/hello", ".status.loadBalancer.ingress[*].ip")
    assert address() == "10.89.78.100"
    wrong = POOL.replace("10.89.78.110", "10.89.78.1")
    rejection = trial.kubectl("apply", "-f", "-", input=wrong, check=False).stderr
    assert 'admission webhook "ipaddresspoolvalidationwebhook.metallb.io" denied the request' in rejection
    trial.kubectl("delete", "-f", str(manifest), "--ignore-not-found", "--timeout=180s", timeout=200)
    cluster.skiff("addons", "enable", "load-balancer")
    eventually(lambda: address() == NODE_IP, "skiff gives it an address")


def test_vault(trial: Trial) -> None:
    """Kubernetes authentication admits one ServiceAccount and denies another. The secret survives a restart and
    unsealing.
    """
    number = trial.kubectl.cluster.run(trial.sources / "vault/bin/vault", "version").stdout.split()[1]
    trial.program = f"Vault {number.strip('v,')}"
    trial.changed.append("no injector, whose binary was unavailable")
    entry = trial.directory / "entry"
    (entry / "usr/local/bin").mkdir(parents=True)
    (entry / "usr/local/bin/docker-entrypoint.sh").write_text('#!/bin/sh\nexec "$@"\n')
    (entry / "usr/local/bin/docker-entrypoint.sh").chmod(0o755)
    trial.built("hashicorp/vault:program", "vault/bin/vault", "ENV PATH=/usr/local/bin:/usr/bin:/bin")
    trial.image("docker.io/hashicorp/vault:2.0.4", entry, base="hashicorp/vault:program")
    trial.helm("install", "vault", str(trial.sources / "vault-helm"), "--set=injector.enabled=false")
    eventually(lambda: trial.field("pod/vault-0", ".status.phase") == "Running", "it runs")

    def vault(*words: str, token: str = "", **more: str) -> str:
        return trial.inside("vault-0", "env", f"VAULT_TOKEN={token}", "vault", *words, **more)

    keys = json.loads(
        eventually(lambda: vault("operator", "init", "-key-shares=1", "-key-threshold=1", "-format=json"), "init")
    )
    root = {"token": keys["root_token"]}
    vault("operator", "unseal", keys["unseal_keys_b64"][0])
    vault("secrets", "enable", "-path=secret", "kv-v2", **root)
    vault("kv", "put", "secret/web", "password=known", **root)
    vault("auth", "enable", "kubernetes", **root)
    vault("write", "auth/kubernetes/config", "kubernetes_host=https://kubernetes.default.svc", **root)
    policy = 'path "secret/data/web" { capabilities = ["read"] }'
    trial.kubectl("exec", "-i", "-n", trial.namespace, "vault-0", "--", "env", f"VAULT_TOKEN={root['token']}",
        "vault", "policy", "write", "web", "-", input=policy)  # fmt: skip
    bound = ("bound_service_account_names=web", f"bound_service_account_namespaces={trial.namespace}", "policies=web")
    vault("write", "auth/kubernetes/role/web", *bound, **root)
    tokens = {}
    for account in ("web", "other"):
        trial.kubectl("create", "serviceaccount", account, "-n", trial.namespace)
        tokens[account] = trial.kubectl("create", "token", account, "-n", trial.namespace).stdout.strip()

    def login(account: str) -> str:
        return vault("write", "-field=token", "auth/kubernetes/login", "role=web", f"jwt={tokens[account]}")

    assert vault("kv", "get", "-field=password", "secret/web", token=login("web")) == "known"
    rejection = trial.kubectl("exec", "-n", trial.namespace, "vault-0", "--", "vault", "write", "auth/kubernetes/login",
        "role=web", f"jwt={tokens['other']}", check=False)  # fmt: skip
    assert "not authorized" in rejection.stderr
    trial.kubectl("delete", "pod", "-n", trial.namespace, "vault-0")
    eventually(lambda: vault("operator", "unseal", keys["unseal_keys_b64"][0]), "it is unsealed again")
    eventually(lambda: vault("kv", "get", "-field=password", "secret/web", **root) == "known", "the secret is there")
    trial.helm("uninstall", "vault", "--wait")


def test_sealed_secrets(trial: Trial) -> None:
    """`kubeseal` seals Secrets, which are unsealed across a controller restart and deleted with their SealedSecret."""
    chart = trial.sources / "sealed-secrets/helm/sealed-secrets"
    image = yaml.safe_load((chart / "values.yaml").read_text())["image"]
    trial.program = f"sealed-secrets {image['tag']}"
    trial.built(f"docker.io/{image['repository']}:{image['tag']}", "sealed-secrets/bin/controller",
        "ENV PATH=/usr/local/bin:/usr/bin:/bin")  # fmt: skip
    trial.helm("install", "sealed-secrets", str(chart), "--set=fullnameOverride=sealed-secrets-controller", "--wait")
    in_namespace = ("-n", trial.namespace)

    def opens(name: str) -> bool:
        secret = ("secret", "generic", name, "--from-literal=password=known", "--dry-run=client", "-o=yaml")
        plain = trial.kubectl("create", *in_namespace, *secret).stdout
        seal = (trial.sources / "sealed-secrets/bin/kubeseal", f"--controller-namespace={trial.namespace}", "-o=yaml")
        sealed = trial.kubectl.cluster.run(*seal, input=plain).stdout
        assert "known" not in sealed
        trial.kubectl("apply", *in_namespace, "-f", "-", input=sealed)
        return bool(
            eventually(lambda: trial.field(f"secret/{name}", ".data.password") == "a25vd24=", f"{name} is open")
        )

    assert opens("first")
    trial.kubectl("delete", "pod", *in_namespace, "-l", "app.kubernetes.io/name=sealed-secrets")
    eventually(lambda: opens("second"), "another is opened, too")
    trial.kubectl("delete", "sealedsecret/first", *in_namespace)
    trial.wait("delete", "secret/first")
    trial.helm("uninstall", "sealed-secrets", "--wait")
