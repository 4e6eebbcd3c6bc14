"""The API objects in a backup. Pure."""

import re
from collections.abc import Collection
from dataclasses import dataclass

import msgspec

from apimachinery import Obj
from contracts.third_party_ingress_annotations import restricts_access
from diagnostics.why.objects import field as value_at
from kubeclient.paths import path_segment

CLAIMS, VOLUMES, CRDS = "persistentvolumeclaims", "persistentvolumes", "customresourcedefinitions.apiextensions.k8s.io"
#: Cluster-scoped resources of which a namespace may need some objects.
CLUSTER_SCOPED = "namespaces", CRDS, VOLUMES
SCALED = "deployments.apps", "statefulsets.apps", "replicasets.apps", "replicationcontrollers"
TEMPLATE_PATHS = {
    **dict.fromkeys((*SCALED, "daemonsets.apps", "jobs.batch"), "spec.template"),
    "cronjobs.batch": "spec.jobTemplate.spec.template",
}
INGRESSES = "ingresses.networking.k8s.io"
#: These start no pods and grant no access. They precede quotas, which may have been lowered since they were created.
DATA_RESOURCES = *CLUSTER_SCOPED, CLAIMS, "serviceaccounts", "secrets", "configmaps"
#: Resources that restrict workloads. CNI providers have their own kinds, such as ciliumnetworkpolicies.cilium.io.
_RESTRICTIONS = re.compile(r"namespaces|limitranges|resourcequotas|\w*networkpolicies\..*")


@dataclass(frozen=True, slots=True)
class SavedObject:
    """An object of a backup. `resource` is PLURAL.GROUP, or PLURAL in the core group."""

    resource: str
    body: Obj
    #: The revisions, pods and Jobs that are created just before this workload, and only if it is missing.
    dependents: tuple["SavedObject", ...] = ()

    @property
    def name(self) -> str:
        return self.body["metadata"]["name"]

    @property
    def namespace(self) -> str:
        return self.body["metadata"].get("namespace", "")

    @property
    def pod_spec(self) -> Obj | None:
        """That of a pod, or of a workload's template."""
        if self.resource in TEMPLATE_PATHS:
            return value_at(self.body, f"{TEMPLATE_PATHS[self.resource]}.spec")
        return self.body.get("spec") if self.resource == "pods" else None

    def uses_claim(self, name: str) -> bool:
        """Returns whether this is a pod with that PVC, or a workload that can create one."""
        names = [
            value_at(volume, "persistentVolumeClaim.claimName") for volume in value_at(self.pod_spec, "volumes", ())
        ]
        templates = value_at(self.body, "spec.volumeClaimTemplates", ()) if self.pod_spec else ()
        prefix = name.rpartition("-")[0]
        return name in names or any(prefix == f"{value_at(each, 'metadata.name')}-{self.name}" for each in templates)

    @property
    def is_ephemeral_claim(self) -> bool:
        owners = self.body["metadata"].get("ownerReferences") or ()
        return self.resource == CLAIMS and any(owner.get("controller") and owner["kind"] == "Pod" for owner in owners)

    @property
    def collection(self) -> str:
        version = self.body["apiVersion"]
        namespace = self.body["metadata"].get("namespace")
        scope = f"/namespaces/{namespace}" if namespace else ""
        return f"/{'apis' if '/' in version else 'api'}/{version}{scope}/{self.resource.partition('.')[0]}"

    @property
    def path(self) -> str:
        return f"{self.collection}/{path_segment(self.name)}"

    @property
    def is_restriction(self) -> bool:
        return _RESTRICTIONS.fullmatch(self.resource) is not None

    @property
    def needs_restrictions(self) -> bool:
        """Whether it may start pods, expose them, or let a tenant in."""
        is_class = not self.namespace and self.resource.partition(".")[0].endswith("classes")
        return self.resource not in DATA_RESOURCES and not (self.is_restriction or is_class)

    @property
    def is_open_ingress(self) -> bool:
        """Whether it is an Ingress without access control, which would also serve the paths of a missing one."""
        annotations = self.body["metadata"].get("annotations") or {}
        return self.resource == INGRESSES and not any(restricts_access(*item) for item in annotations.items())

    def is_named_by(self, include: Collection[str]) -> bool:
        """Returns whether the values of --include have its RESOURCE or RESOURCE/NAME."""
        return self.resource in include or str(self) in include

    def copy(self) -> "SavedObject":
        """Returns it with a body of its own. The API accepts objects too deep for deepcopy."""
        return SavedObject(self.resource, msgspec.json.decode(msgspec.json.encode(self.body)), self.dependents)

    def __str__(self) -> str:
        """RESOURCE/NAME. The name of a Role can have control characters, but no percent sign."""
        return f"{self.resource}/{self.name if self.name.isprintable() else path_segment(self.name)}"
