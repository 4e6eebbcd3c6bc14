"""The flags of `python -m controller_manager`."""

from component_base.flags import FlagSet
from controller_manager.catalog import ENTRIES, PROGRAM
from controller_manager.certificates.approval import SIGNERS
from serving.component import add_common_flags

_SWITCHES = "configure-cloud-routes disable-attach-detach-reconcile-sync enable-garbage-collector"
_TEXTS = """\
attach-detach-reconcile-sync-period cloud-provider concurrent-ephemeralvolume-syncs concurrent-rc-syncs
concurrent-resource-quota-syncs concurrent-resourceclaim-syncs concurrent-service-endpoint-syncs
concurrent-service-syncs concurrent-serviceaccount-token-syncs concurrent-ttl-after-finished-syncs
concurrent-validating-admission-policy-status-syncs controller-shutdown-timeout controller-start-interval
endpoint-updates-batch-period endpointslice-updates-batch-period min-resync-period
mirroring-concurrent-service-endpoint-syncs mirroring-endpointslice-updates-batch-period namespace-sync-period
node-monitor-period pvclaimbinder-sync-period resource-quota-sync-period route-reconciliation-period"""


def flags() -> FlagSet:
    flag_set = FlagSet(PROGRAM, "runs the controllers that bring the cluster to the state its objects describe")
    add_common_flags(flag_set, 10257, "kube-controller-manager", _SWITCHES, _TEXTS)
    names = ", ".join(sorted(ENTRIES))
    flag_set.strings("controllers", ("*",), f"Which to run: * for all, NAME, -NAME to leave one out; of {names}.")
    flag_set.string("cluster-name", "kubernetes", "Name of the cluster.")
    flag_set.string("cluster-cidr", "", "Range of pod addresses, or one of each IP family.")
    flag_set.string("service-cluster-ip-range", "", "Range of Service addresses, or one of each IP family.")
    help_text = (
        "Addresses for Services of type LoadBalancer: ADDRESS, FIRST-LAST or CIDR; by default those of the nodes."
    )
    flag_set.strings("load-balancer-pool", (), help_text)
    flag_set.integer("node-cidr-mask-size", 0, "Size of each node's part of a single --cluster-cidr.", 0, 128)
    flag_set.integer("node-cidr-mask-size-ipv4", 24, "Size of each node's part of the IPv4 range.", 1, 32)
    flag_set.integer("node-cidr-mask-size-ipv6", 64, "Size of each node's part of the IPv6 range.", 1, 128)
    flag_set.boolean("allocate-node-cidrs", False, "Give every node a part of --cluster-cidr.")
    help_text = (
        "Each controller writes as its own ServiceAccount in kube-system, with that account's rights and no more."
    )
    flag_set.boolean("use-service-account-credentials", False, help_text)
    flag_set.boolean("classic-tokens", True, "Give kube-system/default a Secret with a token that never expires.")
    flag_set.string(
        "root-ca-file", "", "Certificate that pods verify the apiserver with, published in every namespace."
    )
    flag_set.string("service-account-private-key-file", "", "Key that signs tokens kept in Secrets.")
    flag_set.string("cluster-signing-cert-file", "", "Authority that signs certificate requests of all signers.")
    flag_set.string("cluster-signing-key-file", "", "Key of --cluster-signing-cert-file.")
    for short, signer in SIGNERS.items():
        flag_set.string(f"cluster-signing-{short}-cert-file", "", f"Authority of signer {signer} alone.")
        flag_set.string(f"cluster-signing-{short}-key-file", "", f"Key of --cluster-signing-{short}-cert-file.")
    flag_set.duration("cluster-signing-duration", 8760 * 3600.0, "Longest life of a certificate signed on request.")
    help_text = "Authority of kubelets' certificates, for the metrics API; by default the one that signs them here."
    flag_set.string("kubelet-certificate-authority", "", help_text)
    flag_set.number("node-eviction-rate", 0.1, "Nodes a second whose pods may be driven away when they are not ready.")
    flag_set.number("secondary-node-eviction-rate", 0.01, "The same in a large zone in which many nodes are not ready.")
    flag_set.number("unhealthy-zone-threshold", 0.55, "The share of nodes not ready from which on they are many.")
    flag_set.integer("large-cluster-size-threshold", 50, "Zones of more nodes are large; in small ones it is 0 then.")
    flag_set.duration(
        "node-monitor-grace-period", 50.0, "How long a node may be silent before it counts as unreachable."
    )
    flag_set.duration("node-startup-grace-period", 60.0, "The same for a node that has never been ready.")
    flag_set.integer("terminated-pod-gc-threshold", 12500, "Ended pods kept before the oldest are removed.")
    flag_set.integer("concurrent-deployment-syncs", 5, "Deployments worked on at a time.", 1)
    flag_set.integer("concurrent-replicaset-syncs", 5, "ReplicaSets worked on at a time.", 1)
    flag_set.integer("concurrent-daemonset-syncs", 2, "DaemonSets worked on at a time.", 1)
    flag_set.integer("concurrent-statefulset-syncs", 5, "StatefulSets worked on at a time.", 1)
    flag_set.integer("concurrent-device-taint-eviction-syncs", 8, "Pods with tainted devices worked on at a time.", 1)
    flag_set.integer("concurrent-job-syncs", 5, "Jobs worked on at a time.", 1)
    flag_set.integer("concurrent-cron-job-syncs", 5, "CronJobs worked on at a time.", 1)
    flag_set.integer("concurrent-endpoint-syncs", 5, "Services whose Endpoints are worked on at a time.", 1)
    flag_set.integer("concurrent-horizontal-pod-autoscaler-syncs", 5, "Autoscalers worked on at a time.", 1)
    add_autoscaler_flags(flag_set)
    flag_set.integer("concurrent-gc-syncs", 20, "Objects the garbage collector looks at at a time.", 1)
    flag_set.integer("concurrent-namespace-syncs", 10, "Namespaces emptied at a time.", 1)
    return flag_set


def add_autoscaler_flags(flag_set: FlagSet) -> None:
    start = "horizontal-pod-autoscaler"
    flag_set.duration(f"{start}-sync-period", 15.0, "How often autoscalers look at their metrics.")
    flag_set.duration(
        f"{start}-downscale-stabilization", 300.0, "Targets do not shrink below a size wanted since then."
    )
    flag_set.number(f"{start}-tolerance", 0.1, "How far use may be from its target, as a part of it, before one acts.")
    flag_set.duration(
        f"{start}-cpu-initialization-period", 300.0, "Since a pod's start, when its CPU use may not count."
    )
    flag_set.duration(
        f"{start}-initial-readiness-delay", 30.0, "Since a pod's start, when readiness counts as the first."
    )
