"""A pod with the values that plugins need, computed once when it enters the queue or the cache."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from math import inf

import msgspec

from scheduler import requests
from scheduler.views import Affinity, Pod, PodTerm

#: Placeholder weight of a required affinity term, which InterPodAffinity replaces with hardPodAffinityWeight.
HARD = inf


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
        return requests.of_pod(self.pod)

    @cached_property
    def weighed(self) -> dict[str, int]:
        """The requests with defaults for containers that set none, for scoring."""
        return requests.of_pod(self.pod, requests.DEFAULT_REQUESTS)

    @cached_property
    def shape(self) -> bytes | None:
        """The pod's equivalence key: pods with equal keys filter and score alike, except for inter-pod rules.

        None if more matters than the node: volumes, devices, host ports.
        """
        spec = self.pod.spec
        if self.claims or spec.resourceClaims or self.host_ports or any("/" in one for one in self.requests):
            return None
        affinity = spec.affinity.nodeAffinity if spec.affinity is not None else None
        return msgspec.json.encode(
            (self.requests, self.weighed, spec.tolerations, spec.nodeSelector, affinity, self.needs_restarts_of_all)
        )

    @property
    def needs_restarts_of_all(self) -> bool:
        """Whether a container's end may restart all of the pod's containers (KEP-5532), which older kubelets ignore."""
        containers = *self.pod.spec.initContainers, *self.pod.spec.containers
        return any(rule.action == "RestartAllContainers" for one in containers for rule in one.restartPolicyRules)

    @cached_property
    def images(self) -> tuple[str, ...]:
        """The images of all containers and image volumes; the tag defaults to `latest`."""
        spec = self.pod.spec
        names = [one.image for one in (*spec.initContainers, *spec.containers)]
        names += [one.image.reference for one in spec.volumes if one.image is not None]
        return tuple(name if ":" in name.rpartition("/")[2] else f"{name}:latest" for name in names)

    @cached_property
    def claims(self) -> list[str]:
        """Keys of the PersistentVolumeClaims it refers to, including those created for it."""
        meta = self.pod.metadata
        names = []
        for volume in self.pod.spec.volumes:
            if volume.persistentVolumeClaim is not None:
                names.append(volume.persistentVolumeClaim.claimName)
            elif volume.ephemeral is not None:
                names.append(f"{meta.name}-{volume.name}")
        return [f"{meta.namespace}/{name}" for name in dict.fromkeys(names)]

    @cached_property
    def own_claims(self) -> frozenset[str]:
        """The keys of the PVCs for the pod's generic ephemeral volumes."""
        meta = self.pod.metadata
        names = (volume.name for volume in self.pod.spec.volumes if volume.ephemeral is not None)
        return frozenset(f"{meta.namespace}/{meta.name}-{name}" for name in names)

    @cached_property
    def awaits_claims(self) -> bool:
        """Whether ResourceClaims are still to be created from its templates."""
        known = {status.name for status in self.pod.status.resourceClaimStatuses}
        return any(one.resourceClaimName is None and one.name not in known for one in self.pod.spec.resourceClaims)

    @cached_property
    def wishes(self) -> list[tuple[tuple[object, ...], PodTerm, float | None]]:
        """The pod's affinity and anti-affinity terms as (key, term, weight).

        Pods of one template share the key. The weight is None for required anti-affinity.
        """
        affinity = self.pod.spec.affinity
        if affinity is None:
            return []
        found: list[tuple[PodTerm, float | None]] = [(term, None) for term in required(affinity, anti=True)]
        found += [(term, HARD) for term in required(affinity, anti=False)]
        found += preferred(affinity)
        return [((weight, *self.term_key(term)), term, weight) for term, weight in found]

    def term_key(self, term: PodTerm) -> tuple[object, ...]:
        """Returns a cache key of everything that determines which pods match an affinity term of this pod."""
        return self.pod.metadata.namespace, msgspec.json.encode(term)

    @cached_property
    def host_ports(self) -> frozenset[tuple[str, str, int]]:
        """(protocol, address, port) of each host port; address 0.0.0.0 conflicts with all others."""
        ports = (port for one in self.pod.spec.lasting for port in one.ports if port.hostPort)
        return frozenset((port.protocol, port.hostIP or "0.0.0.0", port.hostPort) for port in ports)


def required(affinity: Affinity | None, anti: bool) -> Sequence[PodTerm]:
    part = (affinity.podAntiAffinity if anti else affinity.podAffinity) if affinity else None
    return part.requiredDuringSchedulingIgnoredDuringExecution if part else ()


def preferred(affinity: Affinity | None) -> Iterator[tuple[PodTerm, float]]:
    """Yields the preferred pod affinity terms with their weights, which are negative for anti-affinity."""
    for part, sign in ((affinity.podAffinity, 1.0), (affinity.podAntiAffinity, -1.0)) if affinity else ():
        for one in part.preferredDuringSchedulingIgnoredDuringExecution if part else ():
            yield one.podAffinityTerm, sign * one.weight
