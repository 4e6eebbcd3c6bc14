"""Admission plugins for StorageClass, IngressClass, PriorityClass and RuntimeClass, and for storage protection."""

from collections.abc import Mapping
from typing import Any, ClassVar

from apimachinery import Obj
from apimachinery.fields import quote
from apimachinery.resources import ResourceInfo
from apiserver.admission.chain import CORE, PODS, Plugin, admission_denied
from apiserver.admission.tolerations import merge_tolerations, tolerations_of
from apiserver.interfaces import AdmissionRequest, Operation
from contracts import class_aliases
from kinds.core.persistent_volume import CLASS_ANNOTATION, storage_class_of
from kinds.podspec.resources import parse_resource_list
from kinds.resources import require
from kinds.storage.classes import DEFAULT_CLASS_ANNOTATIONS, newest_default_class

FINALIZERS: Mapping[tuple[str, str], str] = {
    (CORE, "persistentvolumes"): "kubernetes.io/pv-protection",
    (CORE, "persistentvolumeclaims"): "kubernetes.io/pvc-protection",
    ("storage.k8s.io", "volumeattributesclasses"): "kubernetes.io/vac-protection",
}
CREATE_ONLY = frozenset({Operation.CREATE})
STORAGE_CLASSES = require("storage.k8s.io/v1", "storageclasses")


class _DefaultClass(Plugin):
    """Sets `field` to the newest default class, unless the field or the legacy `annotation` is set."""

    operations = CREATE_ONLY
    field: ClassVar[str]
    annotation: ClassVar[str]
    classes: ClassVar[ResourceInfo]
    default_annotations: ClassVar[tuple[str, ...]]

    async def mutate(self, request: AdmissionRequest) -> None:
        spec = request.new.setdefault("spec", {})
        annotations = request.new["metadata"].get("annotations") or {}
        if self.annotation in annotations or spec.get(self.field) is not None:
            return
        if default_class := newest_default_class(self._objects.list(self.classes), *self.default_annotations):
            spec[self.field] = default_class


class DefaultStorageClass(_DefaultClass):
    """Assigns the default StorageClass to a new PVC that names none."""

    handles = frozenset({(CORE, "persistentvolumeclaims")})
    field, annotation, classes, default_annotations = (
        "storageClassName",
        CLASS_ANNOTATION,
        STORAGE_CLASSES,
        DEFAULT_CLASS_ANNOTATIONS,
    )


class DefaultIngressClass(_DefaultClass):
    """Assigns the default IngressClass to a new Ingress that names none."""

    handles = frozenset({("networking.k8s.io", "ingresses")})
    field, annotation = "ingressClassName", "kubernetes.io/ingress.class"
    classes, default_annotations = (
        require("networking.k8s.io/v1", "ingressclasses"),
        ("ingressclass.kubernetes.io/is-default-class",),
    )


class StorageObjectInUseProtection(Plugin):
    """Adds the finalizer that keeps PVs, PVCs and VolumeAttributesClasses from being deleted while in use."""

    handles = frozenset(FINALIZERS)
    operations = CREATE_ONLY

    async def mutate(self, request: AdmissionRequest) -> None:
        metadata = request.new["metadata"]
        finalizer = FINALIZERS[request.info.group, request.info.plural]
        finalizers = metadata.get("finalizers") or []
        if finalizer not in finalizers:
            metadata["finalizers"] = [*finalizers, finalizer]


class PersistentVolumeClaimResize(Plugin):
    """Allows expanding a PVC only if it is bound and its StorageClass sets allowVolumeExpansion."""

    handles = frozenset({(CORE, "persistentvolumeclaims")})
    operations = frozenset({Operation.UPDATE})

    async def validate(self, request: AdmissionRequest) -> None:
        assert request.old is not None
        claims = (((claim.get("spec") or {}).get("resources") or {}) for claim in (request.new, request.old))
        new, old = (parse_resource_list(resources.get("requests")).get("storage") for resources in claims)
        if new is None or (old is not None and not new > old):
            return
        if (request.old.get("status") or {}).get("phase") != "Bound":
            raise admission_denied(request, "Only bound persistent volume claims can be expanded")
        name = storage_class_of(request.new)
        storage_class = None
        if name and name == storage_class_of(request.old):
            storage_class = class_aliases.resolve(name, self._objects.list(STORAGE_CLASSES))
        if storage_class is None or not storage_class.get("allowVolumeExpansion"):
            raise admission_denied(
                request,
                "only dynamically provisioned pvc can be resized and "
                "the storageclass that provisions the pvc must support resize",
            )


#: Used by the control plane's own pods.
SYSTEM_PRIORITY_CLASSES = ("system-node-critical", "system-cluster-critical")
PRIORITY_CLASSES = require("scheduling.k8s.io/v1", "priorityclasses")


class Priority(Plugin):
    """Sets a pod's priority and preemptionPolicy from its PriorityClass.

    Also denies a second global default and the deletion of a system PriorityClass.
    """

    handles = PODS | {("scheduling.k8s.io", "priorityclasses")}
    operations = frozenset({Operation.CREATE, Operation.UPDATE, Operation.DELETE})

    async def mutate(self, request: AdmissionRequest) -> None:
        if request.info.plural != "pods" or request.obj is None:
            return
        spec = request.obj.setdefault("spec", {})
        if request.operation is Operation.UPDATE:
            old_spec = (request.old or {}).get("spec") or {}
            for key in ("priority", "preemptionPolicy"):
                if spec.get(key) is None and old_spec.get(key) is not None:
                    spec[key] = old_spec[key]
            return
        name, value, policy = await self._resolve(request, spec.get("priorityClassName") or "")
        pod_priority = spec.get("priority")
        pod_policy = spec.get("preemptionPolicy")
        if pod_priority is not None and pod_priority != value:
            raise admission_denied(
                request,
                f"the integer value of priority ({pod_priority}) must not be provided in pod spec; "
                f"priority admission controller computed {value} from the given PriorityClass name",
            )
        if policy and pod_policy is not None and pod_policy != policy:
            raise admission_denied(
                request,
                f"the string value of PreemptionPolicy ({pod_policy}) must not be provided in pod spec; "
                f"priority admission controller computed {policy} from the given PriorityClass name",
            )
        if name:
            spec["priorityClassName"] = name
        spec["priority"] = value
        if policy:
            spec["preemptionPolicy"] = policy

    async def validate(self, request: AdmissionRequest) -> None:
        if request.operation is Operation.DELETE:
            if (
                request.info.plural == "priorityclasses"
                and (request.old or {})["metadata"]["name"] in SYSTEM_PRIORITY_CLASSES
            ):
                raise admission_denied(request, "this is a system priority class and cannot be deleted")
            return
        if request.info.plural != "priorityclasses" or not request.new.get("globalDefault"):
            return
        name = (self._default_class() or {"metadata": {"name": ""}})["metadata"]["name"]
        if name and (request.operation is Operation.CREATE or name != request.new["metadata"].get("name")):
            raise admission_denied(
                request, f"PriorityClass {name} is already marked as default. Only one default can exist"
            )

    async def _resolve(self, request: AdmissionRequest, name: str) -> tuple[str, int, str]:
        priority_class = await self._objects.find(PRIORITY_CLASSES, "", name) if name else self._default_class()
        if priority_class is None and name:
            raise admission_denied(request, f"no PriorityClass with name {name} was found")
        if priority_class is None:
            return "", 0, "PreemptLowerPriority"
        return priority_class["metadata"]["name"], priority_class["value"], priority_class.get("preemptionPolicy") or ""

    def _default_class(self) -> Obj | None:
        """The default PriorityClass. A race can leave several; then the lowest counts."""
        defaults = [
            priority_class
            for priority_class in self._objects.list(PRIORITY_CLASSES)
            if priority_class.get("globalDefault")
        ]
        return min(defaults, key=lambda priority_class: int(priority_class["value"]), default=None)


class RuntimeClass(Plugin):
    """Applies the overhead, node selector and tolerations of a pod's RuntimeClass."""

    handles = PODS
    operations = frozenset({Operation.CREATE})

    async def mutate(self, request: AdmissionRequest) -> None:
        spec = request.new.setdefault("spec", {})
        runtime = await self._get_runtime_class(request, spec)
        if runtime is None:
            return
        overhead = (runtime.get("overhead") or {}).get("podFixed")
        if runtime.get("overhead") is not None:
            if spec.get("overhead") and parse_resource_list(spec["overhead"]) != parse_resource_list(overhead):
                raise admission_denied(
                    request, "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead"
                )
            if overhead:
                spec["overhead"] = dict(overhead)
        if (scheduling := runtime.get("scheduling")) is None:
            return
        selector = dict(spec.get("nodeSelector") or {})
        for key, value in (scheduling.get("nodeSelector") or {}).items():
            if selector.get(key, value) != value:
                raise admission_denied(
                    request,
                    f"conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; "
                    f"pod.spec.nodeSelector[{key}] = {selector[key]}",
                )
            selector[key] = value
        if selector:
            spec["nodeSelector"] = selector
        if scheduling.get("tolerations") or spec.get("tolerations"):
            spec["tolerations"] = merge_tolerations((*tolerations_of(spec), *tolerations_of(scheduling)))

    async def validate(self, request: AdmissionRequest) -> None:
        spec = request.new["spec"]
        runtime = await self._get_runtime_class(request, spec)
        overhead = (runtime or {}).get("overhead")
        if overhead is None:
            if spec.get("overhead") is not None:
                reason = "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead"
                raise admission_denied(request, reason)
        elif parse_resource_list(overhead.get("podFixed")) != parse_resource_list(spec.get("overhead")):
            raise admission_denied(
                request, "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead"
            )

    async def _get_runtime_class(self, request: AdmissionRequest, spec: dict[str, Any]) -> Obj | None:
        name = spec.get("runtimeClassName")
        if not name:  # validation rejects an empty name, and says which field has it
            return None
        runtime_class = await self._objects.find(require("node.k8s.io/v1", "runtimeclasses"), "", name)
        if runtime_class is None:
            raise admission_denied(request, f"pod rejected: RuntimeClass {quote(name)} not found")
        return runtime_class
