"""A pod with the values that plugins need, computed once when it enters the queue or the cache."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from math import inf

import msgspec

from scheduler import resource_requests
from scheduler.views import Affinity, Pod, PodAffinityTerm

#: Placeholder weight of a required affinity term, which InterPodAffinity replaces with hardPodAffinityWeight.
HARD_AFFINITY_WEIGHT = inf


@dataclass(frozen=True)
class PodInfo:
    pod: Pod

    @property
    def key(self) -> str:
        return self.pod.key

    @property
    def uid(self) -> str:
        return self.pod.metadata.uid

    @property
    def priority(self) -> int:
        return self.pod.spec.priority or 0

    @cached_property
    def requests(self) -> dict[str, int]:
        return resource_requests.pod_requests(self.pod)

    @cached_property
    def non_zero_requests(self) -> dict[str, int]:
        """The requests with defaults for containers that set none, for scoring."""
        return resource_requests.pod_requests(self.pod, resource_requests.DEFAULT_REQUESTS)

    @cached_property
    def signature(self) -> bytes | None:
        """A cache key that is equal for pods that get the same filter and score results, apart from inter-pod rules.

        It is None if the results cannot be cached, because the pod uses PVCs, devices or host ports.
        """
        spec = self.pod.spec
        if self.pvc_keys or spec.resourceClaims or self.host_ports or any("/" in name for name in self.requests):
            return None
        affinity = spec.affinity.nodeAffinity if spec.affinity is not None else None
        return msgspec.json.encode(
            (
                self.requests,
                self.non_zero_requests,
                spec.tolerations,
                spec.nodeSelector,
                affinity,
                self.uses_restart_all_containers,
            )
        )

    @property
    def uses_restart_all_containers(self) -> bool:
        """Whether a container's end may restart all of the pod's containers (KEP-5532), which older kubelets ignore."""
        containers = *self.pod.spec.initContainers, *self.pod.spec.containers
        return any(
            rule.action == "RestartAllContainers" for container in containers for rule in container.restartPolicyRules
        )

    @cached_property
    def images(self) -> tuple[str, ...]:
        """The images of all containers and image volumes; the tag defaults to `latest`."""
        spec = self.pod.spec
        names = [container.image for container in (*spec.initContainers, *spec.containers)]
        names += [volume.image.reference for volume in spec.volumes if volume.image is not None]
        return tuple(name if ":" in name.rpartition("/")[2] else f"{name}:latest" for name in names)

    @cached_property
    def pvc_keys(self) -> list[str]:
        """The `namespace/name` keys of the pod's PersistentVolumeClaims, including those of its generic ephemeral
        volumes.
        """
        meta = self.pod.metadata
        names = []
        for volume in self.pod.spec.volumes:
            if volume.persistentVolumeClaim is not None:
                names.append(volume.persistentVolumeClaim.claimName)
            elif volume.ephemeral is not None:
                names.append(f"{meta.name}-{volume.name}")
        return [f"{meta.namespace}/{name}" for name in dict.fromkeys(names)]

    @cached_property
    def ephemeral_pvc_keys(self) -> frozenset[str]:
        """The keys of the PVCs for the pod's generic ephemeral volumes."""
        meta = self.pod.metadata
        names = (volume.name for volume in self.pod.spec.volumes if volume.ephemeral is not None)
        return frozenset(f"{meta.namespace}/{meta.name}-{name}" for name in names)

    @cached_property
    def awaits_resource_claims(self) -> bool:
        """Whether the pod still waits for ResourceClaims to be created from its ResourceClaimTemplates."""
        created = {status.name for status in self.pod.status.resourceClaimStatuses}
        return any(c.resourceClaimName is None and c.name not in created for c in self.pod.spec.resourceClaims)

    @cached_property
    def affinity_terms(self) -> list[tuple[tuple[object, ...], PodAffinityTerm, float | None]]:
        """The pod's affinity and anti-affinity terms as (key, term, weight).

        Pods of one template share the key. The weight is None for required anti-affinity.
        """
        affinity = self.pod.spec.affinity
        if affinity is None:
            return []
        terms: list[tuple[PodAffinityTerm, float | None]] = [
            (term, None) for term in required_affinity_terms(affinity, anti=True)
        ]
        terms += [(term, HARD_AFFINITY_WEIGHT) for term in required_affinity_terms(affinity, anti=False)]
        terms += preferred_affinity_terms(affinity)
        return [((weight, *self.term_key(term)), term, weight) for term, weight in terms]

    def term_key(self, term: PodAffinityTerm) -> tuple[object, ...]:
        """Returns a cache key of everything that determines which pods match an affinity term of this pod."""
        return self.pod.metadata.namespace, msgspec.json.encode(term)

    @cached_property
    def host_ports(self) -> frozenset[tuple[str, str, int]]:
        """(protocol, address, port) of each host port; address 0.0.0.0 conflicts with all others."""
        ports = (
            port for container in self.pod.spec.long_running_containers for port in container.ports if port.hostPort
        )
        return frozenset((port.protocol, port.hostIP or "0.0.0.0", port.hostPort) for port in ports)


def required_affinity_terms(affinity: Affinity | None, anti: bool) -> Sequence[PodAffinityTerm]:
    rules = (affinity.podAntiAffinity if anti else affinity.podAffinity) if affinity else None
    return rules.requiredDuringSchedulingIgnoredDuringExecution if rules else ()


def preferred_affinity_terms(affinity: Affinity | None) -> Iterator[tuple[PodAffinityTerm, float]]:
    """Yields the preferred pod affinity terms with their weights, which are negative for anti-affinity."""
    for rules, sign in ((affinity.podAffinity, 1.0), (affinity.podAntiAffinity, -1.0)) if affinity else ():
        for weighted in rules.preferredDuringSchedulingIgnoredDuringExecution if rules else ():
            yield weighted.podAffinityTerm, sign * weighted.weight
