"""Follows docs/multus.md with the real Multus. Both ends of mDNS are python-zeroconf, as in Home Assistant."""

import json
import os
from functools import partial
from pathlib import Path

import pytest

from contracts.cni_chaining import DEFAULT_NETWORK_ANNOTATION, NETWORKS_ANNOTATION, PUBLISHED_FILE
from tests.addons import multus
from tests.addons.hosts import AddonNetwork
from tests.addons.replacements import DIRECTORY
from tests.e2e.cluster import eventually
from tests.support.hosts.host import SKIFF, Host

MISSING = [name for name in multus.FILES if not (DIRECTORY / name).exists()]
pytestmark = [
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(MISSING), reason=f"BINARIES lacks {', '.join(MISSING)}"),
    pytest.mark.skipif(not os.path.isdir("/usr/lib/python3/dist-packages/zeroconf"), reason="needs python3-zeroconf"),
]
NODE, PRINTER, HUB = "192.168.1.10", "192.168.1.20", "192.168.1.240"
SKIFFCTL = SKIFF.with_name("skiffctl")
PUBLISHED = f"/etc/cni/net.d/{PUBLISHED_FILE}"
LEFTOVER = json.dumps({"cniVersion": "0.3.1", "name": "k8s-pod-network", "plugins": [{"type": "calico"}]})
ANNOUNCE = f"""
import time, zeroconf
service = zeroconf.ServiceInfo("_ipp._tcp.local.", "printer._ipp._tcp.local.", 631, parsed_addresses=["{PRINTER}"])
zeroconf.Zeroconf(["{PRINTER}"]).register_service(service)
time.sleep(86400)
"""
#: Asks for a multicast response, which a strict reverse path filter would drop.
DISCOVER = """
import zeroconf
client = zeroconf.Zeroconf()
info = client.get_service_info("_ipp._tcp.local.", "printer._ipp._tcp.local.", 5000, zeroconf.DNSQuestionType.QM)
print(info and info.parsed_addresses())
"""


def start_printer(lan: AddonNetwork) -> Host:
    printer = lan.host("printer", lan=f"{PRINTER}/24")
    process = lan.enter_context(printer.popen("/usr/bin/python3", "-c", ANNOUNCE))
    lan.callback(process.kill)
    return printer


def start_hub(lan: AddonNetwork) -> None:
    """Applies the sample, and gives its pod a Service, a host port, and a container with this machine's Python."""
    lan.kubectl("apply", "-f", str(multus.SAMPLES / "lan-pod.yaml"))
    lan.kubectl("label", "namespace", "home", "pod-security.kubernetes.io/enforce=privileged")
    paths = [path for path in ("/lib", "/lib64", "/usr") if os.path.exists(path)]
    python = json.loads(multus.pod(""))["spec"]["containers"][0] | {
        "volumeMounts": [{"name": path[1:], "mountPath": path, "readOnly": True} for path in paths],
        "ports": [{"containerPort": 8080, "hostPort": 8123}],
    }
    spec = {"containers": [python], "volumes": [{"name": path[1:], "hostPath": {"path": path}} for path in paths]}
    lan.kubectl("patch", "-nhome", "deployment/hub", "-p", json.dumps({"spec": {"template": {"spec": spec}}}))
    lan.kubectl("expose", "-nhome", "deployment/hub", "--port=80", "--target-port=8080")


def in_hub(lan: AddonNetwork, *command: str) -> str:
    return lan.kubectl("exec", "-nhome", "deployment/hub", "-cmain", "--", *command, check=False).stdout


def download(client: Host, address: str) -> str:
    return client.sh(f"curl -s -m 5 --noproxy '*' http://{address}; true")


def check_hub(lan: AddonNetwork, node: Host, printer: Host) -> None:
    eventually(lambda: PRINTER in in_hub(lan, "/usr/bin/python3", "-c", DISCOVER), "the printer by mDNS", 180, pause=2)
    service = partial(in_hub, lan, "sh", "-c", "timeout 5 wget -qO- http://hub.home.svc.cluster.local")
    assert eventually(service, "a Service, by its name", pause=1) == "hub\n"
    assert download(printer, f"{HUB}:8080") == "hub\n"
    assert download(printer, f"{NODE}:8123") == "hub\n", "the host port"
    assert in_hub(lan, "/bin/busybox", "ip", "route").startswith("default via 10.244.0.1 dev eth0")
    (running,) = lan.kubectl.pods("home", "app=hub")
    assert running["status"]["podIP"] in node.sh("nft list set bridge pod-senders pods-addresses"), "anti-spoofing"


def check_no_leaked_ips(lan: AddonNetwork, node: Host) -> None:
    def leaked() -> set[str]:
        leases = {name for name in node.sh("ls /var/lib/kubelet/cni/skiff").split() if name.startswith("10.")}
        return leases - {pod["status"].get("podIP") for pod in lan.kubectl.json("get", "pods", "-A")["items"]}

    eventually(lambda: not leaked(), lambda: f"the release of {leaked()}", pause=1)


def why(node: Host, namespace: str, target: str, expected: str) -> None:
    command = SKIFFCTL, "why", "-n", namespace, target

    def report() -> str:
        return node.run(*command, check=False).stdout

    print(
        eventually(
            report, f"`why` to say {expected!r}", pause=3, accept=lambda text: expected in " ".join(text.split())
        )
    )


def start_plain_pod(lan: AddonNetwork, name: str) -> None:
    lan.kubectl("create", "-f-", input=multus.pod(name))
    lan.kubectl("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=60s")


def reboot(lan: AddonNetwork, node: Host) -> None:
    """Cuts the power, so that the next boot finds sandboxes to clean up while Multus does not run yet."""
    node.create()
    lan.connect(node, "lan", f"{NODE}/24")
    node.sh("sysctl -q net.ipv4.conf.all.rp_filter=1; ip route add default via 192.168.1.1")
    node.skiff("up", "--no-kubeconfig")


def check_tenant(lan: AddonNetwork, node: Host) -> None:
    lan.kubectl("create", "namespace", "tenant")
    for role in ("edit", "admin"):
        lan.kubectl("create", "-ntenant", "rolebinding", role, f"--clusterrole={role}", "--user=tenant")
    tenant = partial(lan.kubectl, "--as=tenant", "-ntenant", check=False)
    network = lan.kubectl.json("get", "-nhome", "net-attach-def/lan") | {"metadata": {"name": "lan"}}
    assert "forbidden" in tenant("create", "-f-", input=json.dumps(network)).stderr
    grant = tenant("create", "role", "networks", "--verb=create", "--resource=network-attachment-definitions")
    assert "not currently held" in grant.stderr

    lan.kubectl("create", "-ndefault", "-f-", input=json.dumps(network))
    for name, request, cause in (
        ("other", "home/lan", "does not let this pod use a network of namespace home"),
        ("global", "default/lan", "does not let this pod use a network of namespace default"),
        ("own", "lan", "NetworkAttachmentDefinition lan does not exist in namespace tenant"),
    ):
        tenant("create", "-f-", input=multus.pod(name, **{NETWORKS_ANNOTATION: request}), check=True)
        why(node, "tenant", f"pod/{name}", cause)
        assert "podIP" not in lan.kubectl.json("get", "-ntenant", "pod", name)["status"]
    replacing = multus.pod("replacing", **{DEFAULT_NETWORK_ANNOTATION: "home/lan"})
    assert "must not replace" in tenant("create", "-f-", input=replacing).stderr
    assert "must not replace" in tenant("annotate", "pod/own", f"{DEFAULT_NETWORK_ANNOTATION}=home/lan").stderr
    tenant("delete", "pods", "--all", check=True)


def test_the_samples_on_a_hardened_node(lan: AddonNetwork, tmp_path: Path) -> None:
    node, printer = lan.machine("first", NODE), start_printer(lan)
    node.write("/etc/cni/net.d/00-calico.conflist", LEFTOVER)
    lan.up(node, "--profile=hardened", "--cni-chaining")
    multus.install_sample(lan, node, tmp_path)
    start_hub(lan)
    check_hub(lan, node, printer)
    address = lan.kubectl("exec", "-nhome", "deployment/hub", "-chub", "--", "ip", "address", "show", "net1").stdout
    assert f"inet {HUB}/24" in address
    assert "02:00:00:00:01:f0" in address
    assert "no interface" not in node.run(SKIFFCTL, "why", "-nhome", "deployment/hub", check=False).stdout
    check_tenant(lan, node)
    assert "00-calico.conflist is ignored" in node.skiff("doctor", check=False).stdout

    node.sh("iptables -t nat -F")  # as a firewall's reload does
    eventually(lambda: download(printer, f"{NODE}:8123"), "the host port's rules", pause=1)
    reboot(lan, node)
    check_hub(lan, node, printer)
    check_no_leaked_ips(lan, node)
    node.skiff("down")  # as systemd does at a shutdown
    assert "multus" not in node.sh("ls /etc/cni/net.d"), "so the pod is there before Multus' file"
    reboot(lan, node)
    check_hub(lan, node, printer)
    check_no_leaked_ips(lan, node)

    lan.kubectl("delete", "-nkube-system", "daemonset/kube-multus-ds", "--cascade=foreground")
    lan.kubectl("delete", "-nhome", "pods", "--all")
    start_plain_pod(lan, "plain")
    why(node, "home", "deployment/hub", "Multus is not installed or not running on node first")
    check_no_leaked_ips(lan, node)
    assert "8123" not in node.sh("iptables -t nat -S")

    node.skiff("up", "--no-kubeconfig", "--no-cni-chaining")
    why(node, "home", "deployment/hub", "has no interface in the network home/lan")
    assert "NetworkNotAttached" in lan.kubectl("get", "-nhome", "events").stdout
    assert "None" in eventually(lambda: in_hub(lan, "/usr/bin/python3", "-c", DISCOVER), "the search to end", pause=1)
    assert node.sh("ls /etc/cni/net.d") == "00-calico.conflist\n"


@pytest.mark.parametrize("runtime", ["shim", "containerd"])
def test_the_unchanged_thin_plugin_and_a_chained_one(lan: AddonNetwork, tmp_path: Path, runtime: str) -> None:
    node, printer = lan.machine("first", NODE), start_printer(lan)
    lan.up(node, f"--container-runtime={runtime}")
    start_plain_pod(lan, "earlier")
    node.skiff("up", "--no-kubeconfig", "--cni-chaining")
    multus.install_thin(lan, node, tmp_path)
    eventually(lambda: node.sh("cat /etc/cni/net.d/00-multus.conflist"), "Multus' file", 180, pause=1)
    published = json.loads(node.sh(f"cat {PUBLISHED}"))
    published["plugins"].append({"type": "tuning", "sysctl": {"net.core.somaxconn": "777"}})
    node.write(PUBLISHED, json.dumps(published))
    eventually(lambda: node.sh("grep 777 /var/lib/skiff/cni/*multus*"), "the kubelet to take the plugin", pause=1)
    start_hub(lan)

    def check(name: str) -> None:
        check_hub(lan, node, printer)
        assert in_hub(lan, "cat", "/proc/sys/net/core/somaxconn") == "777\n"
        start_plain_pod(lan, name)
        assert lan.kubectl("exec", name, "--", "cat", "/proc/sys/net/core/somaxconn").stdout == "777\n"
        check_no_leaked_ips(lan, node)

    check("before")
    reboot(lan, node)
    check("after")
    node.skiff("doctor")

    node.skiff("up", "--no-kubeconfig", "--no-cni-chaining")
    lan.kubectl("delete", "pods", "--all")
    lan.kubectl("delete", "-nhome", "pods", "--all")
    why(node, "home", "deployment/hub", "has no interface in the network home/lan")
    check_no_leaked_ips(lan, node)
    assert "run `skiff up --cni-chaining`" in node.skiff("up", "--no-kubeconfig").stdout
    node.skiff("up", "--no-kubeconfig", "--cni-chaining")
    node.skiff("delete", "--yes")
    assert node.sh("cd /etc/cni/net.d; echo * /opt/cni/bin/*").split() == [
        *("00-multus.conflist", "multus.d"),
        *("/opt/cni/bin/multus", "/opt/cni/bin/passthru"),
    ]
