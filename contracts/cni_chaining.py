"""The files and pod annotations through which Multus and chained CNI plugins extend the bundled pod network."""

from collections.abc import Mapping

#: The kubelet writes these into the runtime's private directory. The last two exist only with `--cni-chaining`.
BUNDLED_FILE = "10-skiff.conflist"
CHAINED_FILE = "05-skiff-chained.conflist"
MULTUS_FILE = "00-skiff-multus.conflist"
#: The copy in /etc/cni/net.d. Installers extend the first file there, so this one sorts before any leftover.
PUBLISHED_FILE = "00-0-skiff.conflist"

NETWORKS_ANNOTATION = "k8s.v1.cni.cncf.io/networks"
DEFAULT_NETWORK_ANNOTATION = "v1.multus-cni.io/default-network"
#: Multus lists here what it has attached.
STATUS_ANNOTATION = "k8s.v1.cni.cncf.io/network-status"


def network_request(annotations: Mapping[str, str]) -> str:
    """Returns the key of the annotation by which a pod requests networks from Multus, or "" if it requests none."""
    for key in (NETWORKS_ANNOTATION, DEFAULT_NETWORK_ANNOTATION):
        if "".join(annotations.get(key, "").split()) not in ("", "[]", "null"):  # charts render empty lists
            return key
    return ""
