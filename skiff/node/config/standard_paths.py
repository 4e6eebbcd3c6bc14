"""The paths at which CSI drivers, CNI providers, node agents and crictl expect a Kubernetes node's files."""

import os
import stat
from pathlib import Path

KUBELET = Path("/var/lib/kubelet")
STATIC_PODS = Path("/etc/kubernetes/manifests")
CNI_CONF = Path("/etc/cni/net.d")
CNI_BIN = Path("/opt/cni/bin")
CRICTL_CONFIG = Path("/etc/crictl.yaml")
CONTAINERD_SOCKET = Path("/run/containerd/containerd.sock")
NETNS = Path("/run/netns")


def has_other_kubelet(root: Path) -> bool:
    """Returns whether kubeadm or upstream's kubelet has used a kubelet directory. skiff writes none of these there."""
    names = "kubeadm-flags.env", "memory_manager_state", "pki/kubelet.crt", "pki/kubelet-client-current.pem"
    return any(_has_content(root / name) for name in names)


def has_other_node() -> bool:
    """Returns whether the static pod directory may belong to another node, such as a stopped kubeadm control plane."""
    files = STATIC_PODS.parent / "kubelet.conf", STATIC_PODS / "kube-apiserver.yaml", STATIC_PODS / "etcd.yaml"
    return any(map(_has_content, files)) or has_other_kubelet(KUBELET)


def is_link_to(link: Path, target: Path) -> bool:
    return os.path.islink(link) and os.path.realpath(link) == os.path.realpath(target)


def _has_content(path: Path) -> bool:
    """Ignores the directories and empty files that appear when a node agent mounts a missing hostPath."""
    try:
        info = path.lstat()
    except OSError:
        return False
    return not stat.S_ISDIR(info.st_mode) and info.st_size > 0
