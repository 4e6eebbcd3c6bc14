"""Derives the selector for default topology spread constraints from a pod's Services and controller.

Upstream's pkg/scheduler/framework/plugins/helper/spread.go has the same rule. Other controllers, such as Jobs, do not
count.
"""

from msgspec import Struct, convert

from apimachinery import Obj
from kubeclient.informer import InformerFactory
from kubeclient.views import BriefMeta, LabelSelector
from scheduler.pod_info import PodInfo


class SelectorOwnerMeta(BriefMeta, frozen=True):
    uid: str = ""


class SelectorOwnerSpec(Struct, frozen=True):
    """A spec's selector: a label map in Services and ReplicationControllers, otherwise a LabelSelector."""

    selector: Obj = {}


class SelectorOwner(Struct, frozen=True):
    metadata: SelectorOwnerMeta
    spec: SelectorOwnerSpec = SelectorOwnerSpec()


class DefaultSpreadSelectors:
    def __init__(self, informers: InformerFactory) -> None:
        self._services = informers.informer_for("/api/v1/services", SelectorOwner)
        self._replication_controllers = informers.informer_for("/api/v1/replicationcontrollers", SelectorOwner)
        self._workloads = [
            informers.informer_for(f"/apis/apps/v1/{plural}", SelectorOwner)
            for plural in ("replicasets", "statefulsets")
        ]
        for informer in (self._replication_controllers, *self._workloads):
            informer.add_index("uid", lambda obj: [obj.metadata.uid])

    def for_pod(self, pod: PodInfo) -> LabelSelector:
        """Returns the merged selector of the pod's Services and controller; empty if there are none."""
        meta = pod.pod.metadata
        owner_uid = next((ref.uid for ref in meta.ownerReferences if ref.controller), "")
        labels: dict[str, str] = {}
        for obj in self._services.selecting(meta.namespace, meta.labels) + self._replication_controllers.by_index(
            "uid", owner_uid
        ):
            labels |= obj.spec.selector
        selectors = (obj.spec.selector for informer in self._workloads for obj in informer.by_index("uid", owner_uid))
        owner_selector = convert(next(selectors, {}), LabelSelector)
        return LabelSelector({**labels, **owner_selector.matchLabels}, owner_selector.matchExpressions)
