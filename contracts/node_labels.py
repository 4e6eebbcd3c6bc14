"""The labels that a kubelet may set on its own Node (KEP-279)."""

KUBELET_LABELS = frozenset(
    {
        "kubernetes.io/hostname",
        "kubernetes.io/os",
        "kubernetes.io/arch",
        "topology.kubernetes.io/zone",
        "topology.kubernetes.io/region",
        "failure-domain.beta.kubernetes.io/zone",
        "failure-domain.beta.kubernetes.io/region",
        "beta.kubernetes.io/instance-type",
        "beta.kubernetes.io/os",
        "beta.kubernetes.io/arch",
    }
)


def is_forbidden_for_kubelet(key: str) -> bool:
    """Returns whether the NodeRestriction admission plugin denies a node this label."""
    domain = "." + key.rpartition("/")[0]
    if key in KUBELET_LABELS or domain.endswith((".kubelet.kubernetes.io", ".node.kubernetes.io")):
        return False
    return domain.endswith((".kubernetes.io", ".k8s.io"))
