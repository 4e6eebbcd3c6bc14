"""Follows docs/cloud-init.md on three hosts that start at the same moment. A part of `make test SUITE=switch`.

The test itself carries out `write_files` and `runcmd`. It adds only pebble's address and a cgroup for each host.
"""

import base64
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from string import Template

import pytest
import yaml

from component_base.pki import CertificateAuthority, CertificateUsage
from tests.e2e.cluster import ROOT, eventually, kubectls
from tests.networks.topology import Topology
from tests.support.hosts.host import SKIFF, Host
from tests.support.pebble import Pebble

pytestmark = [pytest.mark.opt_in, pytest.mark.timeout(900)]

ROUTER = "192.168.1.1"
FIRST = "192.168.1.10"
CONFIG = "/etc/skiff/config.yaml"
CHART = "/etc/skiff/manifests/web.yaml"
PUSH_IMAGE = f"""
import asyncio, pathlib
from cri_shim.images.builtin_images import toolbox_image
from tests.integration.cri_shim.registry import Registry
asyncio.run(Registry("{ROUTER}", pathlib.Path(), None, "https").push(toolbox_image(), "web", "1"))
"""


@dataclass
class CloudInitHosts:
    hosts: list[Host]
    pebble: Pebble
    registry_log: Path
    #: The guide's code blocks, with the variables filled in.
    first_user_data: str
    worker_user_data: str
    checks: str
    control_plane_config: str

    def boot(self, first_config: str, others_user_data: str, others_config: str = "") -> None:
        """Writes the files of all hosts, then runs their commands at the same moment."""
        first = self.hosts[0]
        first.write("/etc/skiff/pebble.crt", self.pebble.ca_file.read_text())
        first_config += f"acme-server: {self.pebble.directory_url}\nacme-ca-file: pebble.crt\n"
        scripts = []
        for host in self.hosts:
            user_data = yaml.safe_load(self.first_user_data if host is first else others_user_data)
            for file in user_data["write_files"]:
                if file["path"] == CONFIG:
                    content = file["content"] + first_config if host is first else others_config or file["content"]
                    file["content"] = content + f"extra-config: {{kubelet.cgroup-root: {host.namespace}}}\n"
                write_file(host, **file)
            scripts.append("\n".join(user_data["runcmd"]))
        with ThreadPoolExecutor() as pool:
            outputs = list(pool.map(lambda host, script: host.sh(script, timeout=400), self.hosts, scripts))
        print(*outputs, sep="\n")
        assert all(
            "waiting up to" in output and "authenticated by the preset token" in output for output in outputs[1:]
        )

    def check(self) -> None:
        """Checks that each host has pulled the chart's image, and that the guide's last commands succeed."""
        first = self.hosts[0]
        ready = "kubectl get daemonset/web -n web -o jsonpath={.status.numberReady}"
        eventually(lambda: first.sh(ready) == "3", "a pod on each node", pause=2)
        pulls = re.findall(r'^(\S+) .*"(?:GET|HEAD) /v2/web/manifests/\S+ \S+ 200', self.registry_log.read_text(), re.M)
        assert len(set(pulls)) == 3
        first.write("/etc/pebble-root.crt", self.pebble.root_file.read_text())
        trust = "export CURL_CA_BUNDLE=/etc/pebble-root.crt\n"
        pod_name = f"{trust}curl -fsS https://www.example.com/cgi-bin/hostname"
        eventually(lambda: first.sh(pod_name).startswith("web-"), "HTTPS", pause=2)
        print(eventually(lambda: first.sh(trust + self.checks), "the guide's checks", pause=2))


def start_registry(net: Topology, router: Host, directory: Path) -> bytes:
    """Starts a registry with the sample chart and its image. Returns its CA."""
    ca = CertificateAuthority.create("private registry")
    pair = ca.issue("registry", dns=["registry.example.com"], ips=[ROUTER], usages=CertificateUsage.SERVER)
    pair.write(directory / "tls.crt", directory / "tls.key")
    (directory / "ca.crt").write_bytes(ca.certificate_pem)
    (directory / "registry.yaml").write_text(
        f"version: 0.1\nstorage: {{filesystem: {{rootdirectory: {directory}/data}}}}\n"
        f"http: {{addr: '{ROUTER}:443', tls: {{certificate: tls.crt, key: tls.key}}}}\n"
    )
    with (directory / "registry.log").open("w") as log:
        registry = router.popen("docker-registry", "serve", "registry.yaml", cwd=directory, stdout=log, stderr=log)
    net.callback(net.enter_context(registry).kill)
    eventually(lambda: router.run(sys.executable, "-c", PUSH_IMAGE, cwd=ROOT), "the registry", 30)
    router.run("helm", "package", ROOT / "deploy/samples/web-chart", cwd=directory)
    router.environment["NO_PROXY"] = ROUTER
    router.run("helm", "push", "web-1.0.0.tgz", f"oci://{ROUTER}/charts", "--ca-file=ca.crt", cwd=directory)
    return ca.certificate_pem


def write_file(host: Host, path: str, content: str, permissions: str = "0644", encoding: str = "") -> None:
    """Carries out an entry of cloud-init's `write_files`."""
    host.write(path, base64.b64decode(content).decode() if encoding == "b64" else content, permissions)


def cloud_host(net: Topology, number: int, helm: Path) -> Host:
    host = net.system_host(f"host{number}", ROUTER, lan=f"192.168.1.1{number}/24")
    host.environment["PATH"] = f"{SKIFF.parent}:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    host.sh("cat >> /etc/hosts", input=f"{ROUTER} registry.example.com\n{FIRST} www.example.com\n")
    host.sh("rm -f /etc/ca-certificates/update.d/*")
    for name, target in {"helm": helm, "kubectl": kubectls()[-1]}.items():
        if target != Path("/usr/local/bin", name):
            host.run("ln", "-sf", target, f"/usr/local/bin/{name}")
    return host


@pytest.fixture
def site(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[CloudInitHosts]:
    helm = shutil.which("helm")
    assert helm, "this test needs helm on PATH"
    failures = request.session.testsfailed
    with Topology() as net:
        router = net.host("router", lan=f"{ROUTER}/24")
        tokens = subprocess.check_output([SKIFF, "token", "generate"], text=True)
        variables = dict(line.split("=") for line in tokens.splitlines())
        variables["REGISTRY_CA"] = base64.b64encode(start_registry(net, router, tmp_path)).decode()
        guide = Template((ROOT / "docs/cloud-init.md").read_text()).substitute(variables)
        pebble = net.enter_context(Pebble(tmp_path, ROUTER, FIRST, router.prefix))
        hosts = [cloud_host(net, number, Path(helm)) for number in range(3)]
        yield CloudInitHosts(hosts, pebble, tmp_path / "registry.log", *re.findall(r"```\w+\n(.*?)```", guide, re.S))
        if request.session.testsfailed > failures:
            print(
                *(host.logs() + host.sh("skiff manifests list", check=False) for host in hosts),
                hosts[0].sh("kubectl get events,pods -A", check=False),
                sep="\n",
            )


def test_a_server_and_two_workers(site: CloudInitHosts) -> None:
    first, worker, _ = site.hosts
    site.boot("", site.worker_user_data)
    site.check()
    assert first.sh("kubectl get nodes -l example.com/disk=ssd -o name").split() == ["node/host1", "node/host2"]
    taints = "kubectl get node host0 -o jsonpath={.spec.taints}"
    assert "PreferNoSchedule" in first.sh(taints)
    for host in (first, worker):
        plan = host.sh("skiff config view > /etc/skiff/view.yaml; skiff up --dry-run --config /etc/skiff/view.yaml")
        assert plan == "No setting would change.\nNothing was changed (--dry-run).\n"

    first.write("/etc/skiff/manifests/broken.yaml", "kind: [")
    eventually(lambda: "broken.yaml" in first.sh("skiff status", check=False), "a warning", pause=2)
    first.sh("kubectl delete ingress/web -n web")

    identifier = first.sh("skiff token list").splitlines()[1].split()[0]
    output = first.sh(f"skiff token delete {identifier}; sed -i /node-taint/d {CONFIG}; skiff up")
    assert "has expired or was deleted" in output
    assert identifier not in first.sh("skiff token list")
    assert "PreferNoSchedule" not in first.sh(taints)
    worker.sh(f"sed -i 's/disk: ssd/disk: hdd/' {CONFIG}; skiff join")
    assert first.sh("kubectl get nodes -l example.com/disk=hdd -o name").split() == ["node/host1"]
    eventually(lambda: first.sh("kubectl get ingress/web -n web"), "the Ingress is back", pause=2)


def test_three_hardened_control_plane_nodes(site: CloudInitHosts) -> None:
    first, second, _ = site.hosts
    site.boot("accept-control-plane: true\nprofile: hardened\n", site.first_user_data, site.control_plane_config)
    site.check()
    assert len(first.sh("kubectl get nodes -l node-role.kubernetes.io/control-plane -o name").split()) == 3
    second.sh(f"sed -i s/www.example/new.example/ {CHART}; skiff manifests apply")
    assert "the different version from host1 is active" in first.sh("skiff manifests apply", check=False)
    statuses = [revision["status"] for revision in json.loads(first.sh("helm history web -n web -o json"))]
    assert [status for status in statuses if status != "failed"] == ["superseded", "deployed"]
