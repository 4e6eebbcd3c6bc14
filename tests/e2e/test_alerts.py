"""Notifications of three control-plane nodes, in real time and with the real delays: `make test SUITE=alerts`."""

import datetime
import json
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from playwright.sync_api import expect, sync_playwright

from component_base.jwt import load_private_key
from contracts.problems import INTERVAL_SECONDS, NODE_CONDITION
from skiff.node.membership import node_versions
from tests.browser.conftest import find_chromium
from tests.e2e.cluster import ROOT, eventually
from tests.e2e.dashboard_pages import SCREENSHOTS, visit
from tests.e2e.nodes import kubectl
from tests.e2e.why_trial.manifests import claim, deployment, pod
from tests.support.alert_receivers import Inbox, run_receivers
from tests.support.hosts.host import Host
from tests.support.hosts.network import lan_hosts

pytestmark = [pytest.mark.opt_in, pytest.mark.timeout(3600)]
IMAGE = "skiff.local/toolbox:latest"
CANARY = "open-sesame-window"
#: Text in the title of each fault's message, and in its body.
FAULTS = {
    "datastore backups on node n1": "is missing",
    "certificates on node n1": "front-proxy-client expires in 5 days",
    "manifests on node n1": "broken.yaml",
    "control-plane manifests": "n2 lacks broken.yaml",
    "volumes on node n2": "default/photos",
    "version skew": "0123456789ab",
    "node n3": "deployment/far",
    "certificate shop-tls": "expired on",
    "deployment/crash": "exit code 3",
    "job/report": "has failed",
    "receiver 3": "skiff alerts test",
}


@dataclass
class AlertingCluster:
    nodes: list[Host]
    inbox: Inbox

    def kubectl(self, line: str, *objects: object) -> str:
        return kubectl(self.nodes[0], *shlex.split(line), stdin="\n".join(map(json.dumps, objects)))

    def deploy(self, name: str, node: str, script: str, namespace: str = "default", replicas: int = 1) -> None:
        mounts = {"/data": "pvc/photos"} if name == "photos" else {}
        spec = pod("", script, mounts=mounts, spec={"nodeSelector": {"kubernetes.io/hostname": node} if node else {}})
        spec["containers"][0] |= {"image": IMAGE, "imagePullPolicy": "IfNotPresent"}
        self.kubectl(f"apply -n {namespace} -f-", deployment(name, spec, replicas))

    def await_messages(self, type_: str, count: int) -> None:
        start = time.monotonic()

        def have_arrived() -> bool:
            return all(len(titles(box, type_)) >= count for box in (self.inbox.mails, self.inbox.posts))

        try:
            eventually(have_arrived, f"{count} messages", 1320, pause=2)
        finally:
            messages = [message for message in self.inbox.posts if titles([message], type_)]
            print(f"after {time.monotonic() - start:.0f} s:", *messages, sep="\n\n", flush=True)


def titles(messages: list[str], type_: str) -> list[str]:
    return [message.partition("\n")[0] for message in messages if message.startswith(f"[skiff] {type_}")]


@pytest.fixture(scope="module")
def running_site() -> Iterator[AlertingCluster]:
    with lan_hosts("10.89.95", "n1", "n2", "n3", "outside") as hosts, ExitStack() as stack:
        first, second, third, outside = hosts
        with outside.entered():
            inbox = stack.enter_context(run_receivers(outside.address))
        volumes = second.directory.with_name("volumes")
        second.sh(f"mount -t tmpfs -o size=64m,mode=700,X-mount.mkdir volumes {volumes}")
        stack.callback(second.run, "umount", "--lazy", volumes)
        first.skiff("up", first.cgroup_flag)
        join = first.skiff("token", "create", "--control-plane").stdout.split()[1:]
        second.skiff(*join, second.cgroup_flag)
        third.skiff(*join, third.cgroup_flag)
        second.skiff("volumes", "set-directory", "--yes", str(volumes / "volumes"))
        urls = inbox.mail_url, f"json://{inbox.web_address}/hook", f"json://me:{CANARY}@{inbox.web_address}/flaky"
        first.skiff("alerts", "set", *urls, f"--heartbeat-url=http://{inbox.web_address}/ping")
        print(second.skiff("alerts", "test").stdout, flush=True)
        assert titles(inbox.mails, "") == titles(inbox.posts, "") == ["[skiff] Test"]
        yield AlertingCluster(hosts[:3], inbox)


@pytest.fixture
def site(running_site: AlertingCluster) -> AlertingCluster:
    running_site.inbox.mails.clear()
    running_site.inbox.posts.clear()
    return running_site


def sign_again(pki: Path, days: int) -> bytes:
    """Returns the front proxy's client certificate with another expiry, and valid for the Ingress's host too."""
    old = x509.load_pem_x509_certificate((pki / "front-proxy-client.crt").read_bytes())
    end = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=days)
    start = end - datetime.timedelta(days=365)
    builder = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), 1, start, end, list(old.extensions))
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName("shop.example")]), critical=False)
    signed = builder.sign(load_private_key(pki / "front-proxy-ca.key"), hashes.SHA256())
    return signed.public_bytes(serialization.Encoding.PEM)


def inject_faults(site: AlertingCluster, directory: Path, repairs: ExitStack) -> None:
    first, _, third = site.nodes
    pki = first.directory / "pki"
    # This restarts the supervisor, which renews due certificates within seconds. So it is first, and they are last.
    first.skiff("backup", "schedule", "files", "--every=6h", str(directory / "backups"))
    site.deploy("crash", "n1", f"echo error: {CANARY} | tee /dev/termination-log; exit 3")
    repairs.callback(site.deploy, "crash", "n1", "sleep 1d")
    site.kubectl("create -f-", claim("photos"))
    site.deploy("photos", "n2", "mkdir /data/once && dd if=/dev/zero of=/data/big bs=1M count=57; sleep 1d")
    repairs.callback(site.kubectl, "exec deploy/photos -- rm /data/big")
    site.kubectl("create namespace far")
    site.deploy("far", "n3", "sleep 1d", "far", replicas=3)
    report = json.loads(site.kubectl(f"create job report --image={IMAGE} --dry-run=client -o json -- false"))
    site.kubectl("create -f-", {**report, "spec": {**report["spec"], "backoffLimit": 0}})
    repairs.callback(site.kubectl, "delete job report")

    def set_ingress_certificate(days: int) -> None:
        (directory / "tls.crt").write_bytes(sign_again(pki, days))
        files = f"--cert={directory}/tls.crt --key={pki}/front-proxy-client.key"
        site.kubectl(
            "apply -f-", json.loads(site.kubectl(f"create secret tls shop-tls {files} --dry-run=client -ojson"))
        )

    set_ingress_certificate(-1)
    site.kubectl("create ingress shop --rule=shop.example/*=shop:80,tls=shop-tls")
    repairs.callback(set_ingress_certificate, 300)
    eventually(lambda: list(directory.glob("backups/*.tar")), "a backup", 120)
    repairs.callback((directory / "backups").rename(directory / "moved").rename, directory / "backups")
    manifest = first.directory / "manifests" / "broken.yaml"
    manifest.parent.mkdir(exist_ok=True)
    manifest.write_text(f"apiVersion: v1\nkind: Secret\nmetadata: {{name: a}}\ndata: {{a: {CANARY}}}\n")
    repaired = manifest.read_text().replace("\ndata", "\nstringData")
    for node in site.nodes:
        (node.directory / "manifests").mkdir(exist_ok=True)
        repairs.callback((node.directory / "manifests" / manifest.name).write_text, repaired)
    key = f"{node_versions.PREFIX}n2"
    version = json.loads(site.kubectl("get cm -n kube-system skiff-settings -o json"))["data"][key]
    patch = "patch cm -n kube-system skiff-settings --patch-file=/dev/stdin"
    site.kubectl(patch, {"data": {key: "0123456789ab"}})
    repairs.callback(site.kubectl, patch, {"data": {key: version}})
    site.inbox.is_flaky_down = True
    repairs.callback(setattr, site.inbox, "is_flaky_down", False)
    site.kubectl("rollout status -n far deploy/far --timeout=120s")
    site.kubectl("wait job/report --for=condition=Failed --timeout=120s")
    certificate = pki / "front-proxy-client.crt"
    repairs.callback(certificate.write_bytes, certificate.read_bytes())
    certificate.write_bytes(sign_again(pki, 5))
    third.skiff("alerts", "check")  # so the lost node is the one that writes the list
    third.lose_power()
    repairs.callback(third.skiff, "up")


def check_dashboard(site: AlertingCluster) -> None:
    site.kubectl("create serviceaccount viewer")
    site.kubectl("create clusterrolebinding viewer --clusterrole=view --serviceaccount=default:viewer")
    token = site.kubectl("create token viewer").strip()
    with site.nodes[0].entered(), sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=find_chromium(), args=["--no-sandbox", "--no-proxy-server"]
        )
        page = visit(browser, site.nodes[0], token, "")
        for title in FAULTS:
            name = title.removeprefix("node ").rpartition("/")[2]
            expect(page.get_by_role("group", name="Problems")).to_contain_text(name, timeout=90_000)
        if SCREENSHOTS:
            page.screenshot(path=f"{SCREENSHOTS}/problems.png", full_page=True)


def test_prometheus_rules(tmp_path: Path) -> None:
    rules = yaml.safe_load((ROOT / "deploy/samples/prometheus-rules.yaml").read_text())
    (tmp_path / "rules.yaml").write_text(json.dumps(rules["spec"]))
    tests = shutil.copy(Path(__file__).with_name("prometheus_rule_tests.yaml"), tmp_path)
    subprocess.run(["promtool", "test", "rules", tests], check=True)


def test_faults_are_sent_once_and_resolve(site: AlertingCluster, tmp_path: Path, subtests: pytest.Subtests) -> None:
    first = site.nodes[0]
    with ExitStack() as repairs:
        inject_faults(site, tmp_path, repairs)
        print("injected", flush=True)
        site.await_messages("Problem", len(FAULTS))
        with subtests.test("dashboard"):
            check_dashboard(site)
        with subtests.test("commands"):
            status = first.skiff("status", check=False).stdout
            why = first.run(sys.executable, "-m", "skiff.ctl", "why", "-A", check=False).stdout
            print(status, why, flush=True)
            assert [title for title in FAULTS if title.removesuffix(" on node n1") not in status] == []
            assert [title for title in FAULTS if title not in why.lower()] == []  # a title may begin a line
        with subtests.test("API"):
            assert len(re.findall('skiff_problem.*state="firing"', site.kubectl("get --raw /metrics"))) == len(FAULTS)
            path = f'{{.items[*].status.conditions[?(@.type=="{NODE_CONDITION}")].status}}'
            assert site.kubectl(f"get nodes -o 'jsonpath={path}'") == "True True Unknown"
            assert "photos" not in site.kubectl("get nodes -o jsonpath={..conditions}")
            events = json.loads(site.kubectl("get events -A --field-selector=reason=ProblemDetected -o json"))["items"]
            assert len({(event["involvedObject"]["uid"], event["message"][:24]) for event in events}) == len(FAULTS)
            assert CANARY not in str(events) + site.kubectl("get configmaps -A -o json")
    site.await_messages("Resolved", len(FAULTS))
    for box in (site.inbox.mails, site.inbox.posts):
        assert len(box) == 2 * len(FAULTS), titles(box, "")
        assert CANARY not in str(box)
        for title, cause in FAULTS.items():
            problem, resolution = (message for message in box if title in message.partition("\n")[0])
            assert cause in " ".join(problem.split())
            assert titles([resolution], "Resolved")


def test_half_an_hour_of_ordinary_work_sends_nothing(site: AlertingCluster) -> None:
    start = time.monotonic()
    heartbeats = site.inbox.heartbeats
    site.kubectl(f"create cronjob tick --image={IMAGE} '--schedule=* * * * *' -- sleep 20")
    for number in range(20):
        site.deploy("web", "", f"echo version {number}; sleep 1d", replicas=2 + number % 3)
        site.kubectl(f"create job work-{number} --image={IMAGE} -- sleep {15 * number}")
        if number == 6:
            site.nodes[1].lose_power()
            time.sleep(120)
            assert "NotReady" in site.kubectl("get node n2")
            site.nodes[1].skiff("up")
        time.sleep(max(0.0, start + 90 * (number + 1) - time.monotonic()))
    print(f"{site.inbox.heartbeats - heartbeats} heartbeats; messages: {site.inbox.posts}", flush=True)
    assert site.inbox.mails == site.inbox.posts == []
    assert site.inbox.heartbeats - heartbeats >= 1800 / INTERVAL_SECONDS - 4, "the checks must have run"


def test_lost_quorum_is_sent_without_the_api(site: AlertingCluster) -> None:
    for host in site.nodes[1:]:
        host.lose_power()
    site.await_messages("Problem", 1)
    assert "etcd quorum" in site.inbox.posts[0]
    for host in site.nodes[1:]:
        host.skiff("up", "--no-wait")
    site.await_messages("Resolved", 1)
    assert len(site.inbox.mails) == 2
