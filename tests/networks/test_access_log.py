"""The access log of two nodes: who may read it, its metrics, and bans by fail2ban and by `--ingress-deny-from`."""

import http.client
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from skiff.node.config.settings import Layout
from tests.e2e.cluster import eventually, need
from tests.networks.topology import Topology
from tests.support.hosts.host import Host

pytestmark = pytest.mark.timeout(600)

JAIL = Path(__file__).parents[2] / "deploy/samples/fail2ban-jail.conf"
FIRST, WORKER, CLIENT, OTHER_CLIENT = "192.168.1.10", "192.168.1.11", "192.168.1.1", "192.168.1.2"


@contextmanager
def fail2ban(node: Host, directory: Path) -> Iterator[list[str]]:
    """Runs Debian's fail2ban with the sample jail, and one with the usual action. Yields the command of its client."""
    shutil.copytree("/etc/fail2ban", directory, ignore=lambda path, names: names if path.endswith("jail.d") else [])
    log = Layout.of(node.directory).logs / "ingress/access.log"
    eventually(log.exists, "the log file")
    (directory / "jail.d/skiff.conf").write_text(JAIL.read_text().replace("/var/log/skiff/ingress", str(log.parent)))
    usual = f"[usual]\nenabled = true\nfilter = sshd\nlogpath = {log}\nport = http,https\nbanaction = nftables\n"
    (directory / "jail.d/usual.conf").write_text(usual)
    (directory / "fail2ban.local").write_text("[Definition]\ndbfile = None\nlogtarget = STDERR\n")
    options = ["-c", str(directory), "-s", str(directory / "socket"), "-p", str(directory / "pid")]
    with node.popen("fail2ban-server", "-f", *options, "start") as server:
        try:
            client = ["fail2ban-client", *options]
            eventually(lambda: not node.run(*client, "status", "usual", check=False).returncode, "fail2ban")
            yield client
        finally:
            server.terminate()


def test_access_log(net: Topology, tmp_path: Path) -> None:
    need(shutil.which("fail2ban-server") is not None, "fail2ban is missing: apt-get install fail2ban")
    client = net.host("nas", lan=f"{CLIENT}/24 {OTHER_CLIENT}/24")
    first, worker = net.host("cp1", CLIENT, lan=f"{FIRST}/24"), net.host("w1", CLIENT, lan=f"{WORKER}/24")
    (tmp_path / "index.html").write_text("files")
    (tmp_path / "private").write_text("files")
    (tmp_path / "httpd.conf").write_text("/private:ann:password\n")
    httpd = "busybox", "httpd", "-f", "-p", "5000", "-h", tmp_path, "-c", tmp_path / "httpd.conf"
    net.callback(net.enter_context(client.popen(*httpd)).kill)
    net.up(first)
    net.join(worker)
    kubectl = net.kubectl
    command = sys.executable, "-m", "skiff.ctl", f"--kubeconfig={first.kubeconfig}", "access-log"

    def get(address: str, path: str = "/", host: str = "shop.test", *flags: str) -> str:
        flags += "-s", "-m2", "--noproxy", "*", "-o/dev/null", "-w%{http_code}", f"-HHost: {host}"
        return client.run("curl", *flags, f"http://{address}{path}", check=False).stdout

    def access_log(*arguments: str) -> subprocess.CompletedProcess[str]:
        return first.run(*command, *arguments, check=False)

    for name in ("shop", "bank"):
        kubectl("create", "namespace", name)
        kubectl("create", "service", "externalname", "nas", f"--external-name={CLIENT}", "-n", name)
        kubectl("create", "ingress", "web", f"--rule={name}.test/*=nas:5000", "-n", name)
    kubectl("create", "rolebinding", "ann", "--clusterrole=view", "--user=ann", "-n", "shop")
    eventually(lambda: {get(node, host="bank.test") for node in (FIRST, WORKER)} == {"200"}, "both nodes serve")
    eventually(lambda: {get(node) for node in (FIRST, WORKER)} == {"200"}, "both nodes serve")

    followed = tmp_path / "followed"
    with followed.open("w") as output:
        follower = net.enter_context(first.popen(*command, "-f", "--prefix", "-nshop", "ing/web", stdout=output))
    net.callback(follower.kill)
    eventually(followed.read_text, "the recent lines")
    assert [get(FIRST, "/one?secret"), get(WORKER, "/two"), get(FIRST, "/three", "bank.test")] == ["404"] * 3
    eventually(lambda: "/one " in followed.read_text() and "/two " in followed.read_text(), "the new lines")
    assert f"[w1] {CLIENT} - - " in followed.read_text()
    assert "Ingress/shop/web" in (own := access_log("-n", "shop", "--as=ann").stdout)
    assert "bank" not in own + followed.read_text()
    assert "/three" in access_log("-A").stdout
    for scope in ("-A", "--namespace=bank"):
        assert "forbidden" in access_log(scope, "--as=ann").stderr
    metrics = worker.run("curl", "-s", "--noproxy", "*", "http://127.0.0.1:10249/metrics").stdout
    assert 'route_namespace="shop",route_name="web",code="4xx"} 1\n' in metrics

    first.skiff("up", "--no-kubeconfig", "--ingress-access-log=file", "--ingress-hsts=max-age=60")
    kept_open = http.client.HTTPConnection(WORKER, timeout=2)
    with fail2ban(worker, tmp_path / "fail2ban") as fail2ban_client, closing(kept_open):
        client.do(kept_open.connect)
        forged = f'{OTHER_CLIENT} - - [] "GET / HTTP/1.1" 401 1'
        flags = "-A", f'" {forged}', "-H", f"X-Forwarded-For: {OTHER_CLIENT}"
        assert [get(WORKER, "/private", "shop.test", *flags) for _ in range(10)] == ["401"] * 10
        eventually(lambda: get(WORKER) == "000", "the ban")
        assert worker.run(*fail2ban_client, "get", "skiff-ingress", "banip").stdout.split() == [CLIENT]
        kept_open.request("GET", "/", headers={"Host": "shop.test"})
        with pytest.raises(TimeoutError):
            kept_open.getresponse()
        worker.run(*fail2ban_client, "set", "usual", "banip", OTHER_CLIENT)  # without effect, as the manual says
        eventually(lambda: OTHER_CLIENT in worker.sh("nft list table inet f2b-table"), "the usual ban")
        assert get(WORKER, "/", "shop.test", "--interface", OTHER_CLIENT) == get(FIRST) == "200"
        worker.run(*fail2ban_client, "unban", CLIENT)
        eventually(lambda: get(WORKER) == "200", "the end of the ban")

    first.skiff("up", "--no-kubeconfig", f"--ingress-deny-from={CLIENT}")
    eventually(lambda: {get(FIRST), get(WORKER)} == {"403"}, "a denial on all nodes")
    assert get(WORKER, "/", "shop.test", "--interface", OTHER_CLIENT) == "200"
    assert "max-age=60" in client.run("curl", "-skI", "--noproxy", "*", f"https://{WORKER}").stdout
    assert followed.read_text().count("/two ") == 1
    print(followed.read_text(), metrics)
