"""Gauges for the node's pods and volumes, computed at scrape time."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress

import serving.version  # noqa: F401 - publishes kubernetes_build_info
from component_base.metrics_text import Family, labelled
from kubeclient import certificate_files
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubelet.agent import Agent
from kubelet.pod import Pod
from kubelet.runtime_state import State
from kubelet.sync.worker import PodWorker
from kubelet.volumes.persistent_volumes import claim_name
from kubelet.volumes.usage import VolumeStats
from kubelet.volumes.volume_manager import plugin_name


def gauges(agent: Agent, workers: Sequence[PodWorker], uses: Mapping[tuple[str, str], VolumeStats]) -> str:
    """Renders the pod, volume and certificate gauges. Blocks to read certificates.

    `volume_usage` holds volume statistics by (pod UID, volume name).
    """
    families = [*_pods(agent, workers), *_volumes(agent, workers), *_claims(workers, uses), *_certificates(agent)]
    return "".join(family.text() for family in families)


def _gauge(name: str, about: str, values: Mapping[str, float]) -> Family:
    """Builds a gauge family. `values` is keyed by the rendered label string."""
    return Family(name, "gauge", about, sorted(values.items()))


def _static(pod: Pod) -> str:
    return labelled(["static"], ["true" if pod.is_static else "false"])


def _pods(agent: Agent, workers: Sequence[PodWorker]) -> Iterator[Family]:
    states = Counter({state: 0 for state in State})
    states.update(container.state for worker in workers for container in worker.seen.containers)
    wanted = [worker.pod for worker in workers if not worker.is_gone]
    ephemeral = sum(len(pod.spec.ephemeralContainers or ()) for pod in wanted)
    started = [worker for worker in workers if worker.seen.sandbox is not None and worker.seen.sandbox.ready]
    yield _gauge("kubelet_node_name", "The node's name", {labelled(["node"], [agent.settings.hostname]): 1})
    yield _gauge("kubelet_running_pods", "Pods with a running sandbox", {"": len(started)})
    containers = {labelled(["container_state"], [state.value]): float(count) for state, count in states.items()}
    yield _gauge("kubelet_running_containers", "Containers by their state", containers)
    yield _gauge("kubelet_desired_pods", "Pods assigned to this node", dict(Counter(map(_static, wanted))))
    active = dict(Counter(_static(worker.pod) for worker in workers if worker.counts))
    yield _gauge("kubelet_active_pods", "Active pods, which count against the node's resources", active)
    yield _gauge("kubelet_mirror_pods", "Mirror pods of static pods", {"": len(agent.fleet.mirrors)})
    yield _gauge("kubelet_working_pods", "Pods with a pod worker", dict(Counter(map(_working, workers))))
    yield _gauge("kubelet_managed_ephemeral_containers", "Ephemeral containers", {"": ephemeral})
    yield _gauge("kubelet_cgroup_version", "Version of the node's cgroups", {"": agent.cgroups.version})
    last_seen = agent.clock.now() - agent.pleg.silent_for
    yield _gauge("kubelet_pleg_last_seen_seconds", "When PLEG was last seen active", {"": last_seen})


def _working(worker: PodWorker) -> str:
    config = "orphan" if worker.is_gone else "desired"
    static = "true" if worker.pod.is_static else "false"
    return labelled(["config", "lifecycle", "static"], [config, worker.stage.value, static])


def _volumes(agent: Agent, workers: Sequence[PodWorker]) -> Iterator[Family]:
    counts: Counter[tuple[str, str]] = Counter()
    for worker in workers:
        pod, claimed = worker.pod, agent.volumes.claimed(worker.pod.uid)
        ready = agent.volumes.prepared(pod.uid)
        for volume in pod.spec.volumes or ():
            plugin = plugin_name(volume, claimed.get(volume.name))
            counts[plugin, "desired_state_of_world"] += 1
            counts[plugin, "actual_state_of_world"] += volume.name in ready
    values = {labelled(["plugin_name", "state"], key): count for key, count in counts.items()}
    yield _gauge("volume_manager_total_volumes", "Volumes of this node's pods, by plugin and state", values)


def _claims(workers: Sequence[PodWorker], uses: Mapping[tuple[str, str], VolumeStats]) -> Iterator[Family]:
    """Yields the kubelet_volume_stats_* gauges. A PVC that several pods use is reported once."""
    found: dict[str, VolumeStats] = {}
    for pod in (worker.pod for worker in workers):
        for volume in pod.spec.volumes or ():
            use, claim = uses.get((pod.uid, volume.name)), claim_name(pod, volume)
            if use is not None and claim:
                found[labelled(["namespace", "persistentvolumeclaim"], [pod.metadata.namespace, claim])] = use
    for name, field, about in (
        ("kubelet_volume_stats_capacity_bytes", "capacity", "Capacity of the volume in bytes"),
        ("kubelet_volume_stats_available_bytes", "available", "Available bytes in the volume"),
        ("kubelet_volume_stats_used_bytes", "used", "Used bytes in the volume"),
        ("kubelet_volume_stats_inodes", "inodes", "Maximum number of inodes in the volume"),
        ("kubelet_volume_stats_inodes_free", "inodes_free", "Free inodes in the volume"),
        ("kubelet_volume_stats_inodes_used", "inodes_used", "Used inodes in the volume"),
    ):
        yield _gauge(name, about, {labels: getattr(use, field) for labels, use in found.items()})


def _certificates(agent: Agent) -> Iterator[Family]:
    """Yields certificate TTL gauges, also for certificates that `skiff` renews on control-plane nodes, for alerts."""
    settings, found = agent.settings, {}
    with suppress(KubeConfigError):
        found["client"] = KubeConfig.load(settings.kubeconfig).client_certificate
    with suppress(OSError):
        found["server"] = (settings.tls_cert_file or settings.cert_dir / certificate_files.SERVER).read_bytes()
    for kind, certificate in found.items():
        if certificate:
            name, left = f"kubelet_certificate_manager_{kind}_ttl_seconds", certificate_files.end(certificate)
            yield _gauge(name, f"Seconds until the {kind} certificate expires", {"": left - agent.clock.now()})
