"""Standard paths and containerd's drop-in files on real nodes."""

import json
import sys
from typing import Any

import pytest

from apimachinery import Obj
from tests.addons.hosts import AddonNetwork
from tests.e2e.cluster import ROOT, eventually
from tests.support import csi_driver

pytestmark = pytest.mark.timeout(600)
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}


def pod(name: str, volumes: dict[str, Obj], **spec: Any) -> str:
    """Each volume is mounted at /NAME."""
    mounts = [{"name": volume, "mountPath": f"/{volume}"} for volume in volumes]
    spec["containers"] = [
        {
            "name": "main",
            "image": "skiff.local/toolbox",
            "imagePullPolicy": "Never",
            "command": ["sleep", "1d"],
            "volumeMounts": mounts,
        }
    ]
    spec["volumes"] = [{"name": volume, **source} for volume, source in volumes.items()]
    spec["terminationGracePeriodSeconds"] = 0
    return manifest("v1", "Pod", name, spec=spec)


def manifest(version: str, kind: str, name: str, **fields: Any) -> str:
    return json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields})


def shell(lan: AddonNetwork, name: str, script: str) -> str:
    return str(eventually(lambda: lan.kubectl("exec", name, "--", "sh", "-ec", script), script, pause=1).stdout)


def test_new_node_uses_free_paths_and_leaves_the_users_files(lan: AddonNetwork) -> None:
    host = lan.machine("first", "192.168.1.10")
    lan.up(host, "--standard-containerd-socket")
    host.write("/etc/kubernetes/manifests/static.yaml", pod("static", {}))
    host.sh(f"cd {ROOT}; {sys.executable} -m tests.support.csi_driver /var/lib/kubelet > /var/log/csi.log 2>&1 &")
    driver = {"attachRequired": False, "volumeLifecycleModes": ["Ephemeral"]}
    volumes: dict[str, Obj] = {
        "kubelet": {"hostPath": {"path": "/var/lib/kubelet", "type": "Directory"}},
        "registry": {"hostPath": {"path": "/var/lib/kubelet/plugins_registry", "type": "Directory"}},
        "socket": {"hostPath": {"path": "/run/containerd/containerd.sock", "type": "Socket"}},
        "data": {"ephemeral": {"volumeClaimTemplate": {"spec": CLAIM}}},
    }
    objects = manifest("storage.k8s.io/v1", "CSIDriver", csi_driver.NAME, spec=driver), pod("agent", volumes)
    lan.kubectl("create", "-f-", input="\n".join([*objects, pod("csi", {"csi": {"csi": {"driver": csi_driver.NAME}}})]))
    shell(lan, "agent", "test -S /socket; test -d /kubelet/pods; echo saved > /data/file")
    shell(lan, "static-first", "true")
    shell(lan, "csi", "touch /csi/file")
    assert host.sh("ls /var/lib/kubelet/pods/*/volumes/kubernetes.io~csi/csi/mount") == "file\n"
    assert host.sh("""ctr -n k8s.io containers list -q 'labels."io.kubernetes.pod.name"==agent'""")
    assert "unix:///run/skiff/cri.sock" in host.sh("cat /etc/crictl.yaml")
    host.sh("ip netns add cni-theirs")
    assert len(host.sh("ls /run/netns").split()) == 4
    lan.kubectl("delete", "pod", "csi", "--grace-period=1")
    host.write("/etc/cni/net.d/10-calico.conflist", "{}")
    assert "10-calico.conflist is ignored" in host.skiff("doctor", check=False).stdout

    host.skiff("backup", "create", "/var/lib/backup.tar")
    host.skiff("restore", "cluster", "/var/lib/backup.tar", "--yes")
    host.skiff("down")
    assert host.sh("ls /run/netns") == "cni-theirs\n"
    host.sh("test ! -e /var/lib/kubelet; rm -rf /var/lib/skiff/kubelet/root/*")  # as `kubeadm reset` would
    host.skiff("up", "--no-kubeconfig")
    assert shell(lan, "agent", "cat /data/file") == "saved\n"

    host.skiff("delete", "--yes")
    assert host.sh("find /etc/kubernetes /etc/cni -type f -printf '%f '") == "static.yaml 10-calico.conflist "
    for path in (
        "/var/lib/kubelet",
        "/var/lib/skiff",
        "/etc/crictl.yaml",
        "/opt/cni",
        "/run/containerd/containerd.sock",
    ):
        host.sh(f"test ! -e {path}; test ! -L {path}")


def test_kubeadms_files_stay_and_containerd_takes_a_drop_in(lan: AddonNetwork) -> None:
    host = lan.machine("first", "192.168.1.10")
    theirs = {
        "/var/lib/kubelet/kubeadm-flags.env": "flags",
        "/var/lib/kubelet/pods/uid/volumes/data": "data",
        "/var/log/pods/old/0.log": "log",
        "/etc/kubernetes/manifests/etcd.yaml": pod("etcd", {}),
        "/etc/crictl.yaml": "timeout: 5",
    }
    for path, text in theirs.items():
        host.write(path, text)
    host.sh("ip link add cni0 up type bridge; ip address add 10.244.0.1/24 dev cni0")
    output = lan.up(host, "--container-runtime=containerd").stdout
    for text in ("on cni0", "/var/lib/kubelet is not skiff's", "/var/log/pods is not skiff's", "manifests is ignored"):
        assert text in output

    host.write("/opt/wrapper", '#!/bin/sh\ntouch /run/wrapped\nexec runc "$@"\n')
    host.sh("chmod +x /opt/wrapper")
    drop_in, table = "/etc/skiff/containerd.d/gpu.toml", 'plugins."io.containerd.grpc.v1.cri".containerd.runtimes.gpu'
    host.write(drop_in, f"[{table}]\nruntime_type = []")
    assert "containerd rejects" in host.skiff("up", "--no-kubeconfig", check=False).stderr
    host.write(drop_in, f'[{table}]\nruntime_type = "io.containerd.runc.v2"\noptions.BinaryName = "/opt/wrapper"')
    host.skiff("up", "--no-kubeconfig")
    runtime_class = manifest("node.k8s.io/v1", "RuntimeClass", "gpu", handler="gpu")
    lan.kubectl("create", "-f-", input=runtime_class + pod("plain", {}) + pod("gpu", {}, runtimeClassName="gpu"))
    for name in ("plain", "gpu"):
        shell(lan, name, "true")
    assert host.path("/run/wrapped").exists()
    assert "etcd" not in lan.kubectl("get", "pods", "-A").stdout

    host.skiff("delete", "--yes")
    assert {path: host.path(path).read_text() for path in theirs} == theirs
    assert host.path(drop_in).exists()
