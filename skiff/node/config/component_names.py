"""The names that users may give for a component: skiff's own, and those of upstream and minikube."""

#: Each also stands for its spelling with hyphens.
_NAMES = {
    "etcd": ("etcd_raft",),
    "apiserver": ("kube_apiserver",),
    "controller_manager": ("kube_controller_manager",),
    "scheduler": ("kube_scheduler",),
    "kube_proxy": (),
    "cluster_dns": ("coredns", "kube_dns"),
    "cri_shim": (),
    "csi_driver": (),
}


def canonical_name(name: str) -> str:
    """Returns the name that `skiff status` shows, such as "apiserver" for "kube-apiserver". Others stay unchanged."""
    for own, others in _NAMES.items():
        if name.replace("-", "_") in (own, *others):
            return own
    return name
