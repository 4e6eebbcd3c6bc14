"""The names of the bundled add-ons, and how a cluster records which of them are disabled."""

from collections.abc import Iterable, Mapping

CNI = "cni"
DNS = "dns"
KUBE_PROXY = "kube-proxy"
METRICS_API = "metrics-api"
NETWORK_POLICY = "network-policy"

#: What each add-on provides.
ADDONS = {
    CNI: "the pod network",
    DNS: "cluster DNS",
    "gateway": "Gateways of class `skiff`",
    "ingress": "Ingresses of class `skiff`",
    KUBE_PROXY: "forwarding for Services",
    "load-balancer": "addresses for Services of type LoadBalancer",
    METRICS_API: "resource metrics for `kubectl top` and HPAs",
    NETWORK_POLICY: "enforcement of NetworkPolicies",
    "storage": "volumes of class `standard`",
}
#: The key in ConfigMap kube-system/skiff-settings, with comma-separated names.
DISABLED_KEY = "disabledAddons"


def disabled_addons(data: Mapping[str, str], default: Iterable[str] = ()) -> tuple[str, ...]:
    """Returns the sorted add-ons that the ConfigMap's `data` disables, or `default` if it lacks the key."""
    return tuple(sorted(data[DISABLED_KEY].replace(",", " ").split() if DISABLED_KEY in data else default))


def apply_changes(disabled: Iterable[str], changes: Mapping[str, bool]) -> tuple[str, ...]:
    """Returns the sorted disabled add-ons after `changes`, in which True enables an add-on and False disables it."""
    return tuple(sorted(name for name in {*disabled, *changes} if not changes.get(name)))
