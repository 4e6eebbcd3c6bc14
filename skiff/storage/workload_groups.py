"""Keeps together the volumes of pods that do not exist now, as of a CronJob or a scaled-down Deployment."""

from collections.abc import Collection, Iterator, Sequence

from apimachinery import Obj
from contracts import volume_groups
from skiff.storage.cluster import Cluster, Volume

_RESOURCES = {"deployments": "/apis/apps/v1", "statefulsets": "/apis/apps/v1", "cronjobs": "/apis/batch/v1"}


async def join_groups(cluster: Cluster, groups: Sequence[Sequence[Volume]]) -> list[list[Volume]]:
    """Merges those of one node's groups that a pod template connects. Raises StatusError, TransportError."""
    by_name = {volume.name: volume for group in groups for volume in group}
    by_claim = {str(volume.claim): name for name, volume in by_name.items() if volume.is_bound}
    links = [[volume.name for volume in group] for group in groups]
    for resource, api in _RESOURCES.items():
        for workload in await cluster.items(f"{api}/{resource}"):
            for claims in _claims_by_pod(workload, by_claim):
                links.append([by_claim[claim] for claim in claims if claim in by_claim])
    return [[by_name[name] for name in group] for group in volume_groups.partition(by_name, links)]


async def templates_using(cluster: Cluster, volumes: Sequence[Volume]) -> dict[str, Obj]:
    """Returns the pod specs of the volumes' workloads, by RESOURCE/NAME. Raises StatusError, TransportError."""
    bound = [volume.claim for volume in volumes if volume.is_bound]
    claims = set(map(str, bound))
    return {
        f"{resource}/{workload['metadata']['name']}": _spec(workload)["template"]["spec"]
        for namespace in {claim.namespace for claim in bound}
        for resource, api in _RESOURCES.items()
        for workload in await cluster.items(f"{api}/namespaces/{namespace}/{resource}")
        if any(claims.intersection(used) for used in _claims_by_pod(workload, claims))
    }


def _spec(workload: Obj) -> Obj:
    """Returns the spec that has the pod template."""
    spec: Obj = workload["spec"].get("jobTemplate", workload)["spec"]
    return spec


def _claims_by_pod(workload: Obj, existing: Collection[str]) -> Iterator[list[str]]:
    """Yields the PVCs of each pod that a workload could create, as NAMESPACE/NAME."""
    namespace, name = workload["metadata"]["namespace"], workload["metadata"]["name"]
    spec = _spec(workload)
    sources = (volume.get("persistentVolumeClaim") for volume in spec["template"]["spec"].get("volumes") or ())
    shared = [f"{namespace}/{source.get('claimName')}" for source in sources if source]
    yield shared
    templates = spec.get("volumeClaimTemplates") or ()
    prefixes = [f"{namespace}/{template.get('metadata', {}).get('name')}-{name}-" for template in templates]
    suffixes = {claim.removeprefix(prefix) for prefix in prefixes for claim in existing}
    for ordinal in filter(str.isdigit, suffixes):
        yield [*shared, *(prefix + ordinal for prefix in prefixes)]
