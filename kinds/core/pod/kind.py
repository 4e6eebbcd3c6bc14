"""Pods: field selectors, warnings and the `Kind` declaration."""

from msgspec import Struct

from apimachinery import Obj
from apimachinery.content_cache import ContentCache, content
from apimachinery.kind import Kind, Rules
from apimachinery.selectable import Metadata, Selectable
from kinds.core.pod import columns as pod_columns
from kinds.core.pod import status, strategy
from kinds.core.pod import validation as pod_validation
from kinds.parts.table_cells import AGE, NAME
from kinds.podspec import defaults
from kinds.podspec.api_warnings import name, pod_spec
from kinds.podspec.security import kubernetes_annotations
from kinds.podspec.validation import spec_cache_key, validation_options


class _PodSpec(Struct, gc=False):
    nodeName: str | None = None
    restartPolicy: str | None = None
    schedulerName: str | None = None
    serviceAccountName: str | None = None
    hostNetwork: bool | None = None


class _PodIp(Struct, gc=False):
    ip: str | None = None


class _PodStatus(Struct, gc=False):
    phase: str | None = None
    podIP: str | None = None
    podIPs: list[_PodIp] | None = None
    nominatedNodeName: str | None = None


class Pod(Struct, gc=False):
    metadata: Metadata
    spec: _PodSpec | None = None
    status: _PodStatus | None = None


def _read(pod: Pod) -> dict[str, str]:
    spec, status = pod.spec or _PodSpec(), pod.status or _PodStatus()
    return {
        "spec.nodeName": spec.nodeName or "",
        "spec.restartPolicy": spec.restartPolicy or "",
        "spec.schedulerName": spec.schedulerName or "",
        "spec.serviceAccountName": spec.serviceAccountName or "",
        "spec.hostNetwork": "true" if spec.hostNetwork else "false",
        "status.phase": status.phase or "",
        "status.podIP": status.podIP or (status.podIPs[0].ip or "" if status.podIPs else ""),
        "status.podIPs": "",  # upstream accepts this name but never has a value for it
        "status.nominatedNodeName": status.nominatedNodeName or "",
    }


SELECTABLE = Selectable(Pod, _read, aliases={"spec.host": "spec.nodeName"})

#: Caches the pod specs that cause no warnings.
_silent: ContentCache[bool] = ContentCache()


def pod(obj: Obj, old: Obj | None) -> list[str]:
    if old is not None:
        return []
    spec, annotations = obj["spec"], kubernetes_annotations(obj["metadata"].get("annotations") or {})
    text = spec_cache_key(spec, validation_options(spec, obj["metadata"]))
    if text:
        text += content(annotations)
        if _silent.get(text):
            return name(obj, pod=True)
    found = [*pod_spec(spec, annotations, None)]
    if text and not found:
        _silent.keep(text, True)
    return name(obj, pod=True) + found


POD = Kind(
    "v1 pods Pod n all short=po cat=all attach:connect:PodAttachOptions binding:create:Binding "
    "ephemeralcontainers:status eviction:create:Eviction:policy/v1 exec:connect:PodExecOptions log:get "
    "portforward:connect:PodPortForwardOptions proxy:proxy:PodProxyOptions resize:status status:status",
    defaults=defaults.pod,
    rules=Rules(
        parts={"ResourceHealth": status.health},
        create=pod_validation.create,
        update=pod_validation.update,
        create_on_update=False,
        subresources={
            "status": status.status_update,
            "ephemeralcontainers": pod_validation.ephemeral_containers_update,
            "resize": pod_validation.resize_update,
        },
    ),
    advice=pod,
    columns=(
        NAME,
        "Ready|string||0|Ready containers out of all containers.",
        "Status|string||0|The aggregate status of the pod's containers.",
        "Restarts|string||0|How often containers were restarted, and when last.",
        AGE,
        "IP|string||1|PodStatus.podIP",
        "Node|string||1|PodSpec.nodeName",
        "Nominated Node|string||1|PodStatus.nominatedNodeName",
        "Readiness Gates|string||1|PodSpec.readinessGates",
    ),
    row=pod_columns.row,
    first_status={},
    generation=("spec",),
    returned_when_deleted=True,
    prepare_for_create=strategy.create,
    prepare_for_update=strategy.update,
    status_update=strategy.status_update,
    through={"ephemeralcontainers": strategy.ephemeral_containers_update, "resize": strategy.resize_update},
    kept_by_status=("deletionTimestamp", "ownerReferences"),
    stored=strategy.as_stored,
    row_conditions=pod_columns.conditions,
    selectable=SELECTABLE,
)
