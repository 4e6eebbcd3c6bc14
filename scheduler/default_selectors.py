"""Derives the selector for default topology spread constraints from a pod's Services and controller.

Upstream's pkg/scheduler/framework/plugins/helper/spread.go has the same rule. Other controllers, such as Jobs, do not
count.
"""

from msgspec import Struct, convert

from apimachinery import Obj
from kubeclient.informer import InformerFactory
from kubeclient.views import BriefMeta, LabelSelector
from scheduler.pod_info import PodInfo


class Meta(BriefMeta, frozen=True):
    uid: str = ""


class Spec(Struct, frozen=True):
    """A spec's selector: a label map in Services and ReplicationControllers, otherwise a LabelSelector."""

    selector: Obj = {}


class SelectorOwner(Struct, frozen=True):
    metadata: Meta
    spec: Spec = Spec()


class DefaultSelectors:
    def __init__(self, informers: InformerFactory) -> None:
        self._services = informers.of("/api/v1/services", SelectorOwner)
        self._replication = informers.of("/api/v1/replicationcontrollers", SelectorOwner)
        self._sets = [
            informers.of(f"/apis/apps/v1/{plural}", SelectorOwner) for plural in ("replicasets", "statefulsets")
        ]
        for informer in (self._replication, *self._sets):
            informer.add_index("uid", lambda one: [one.metadata.uid])

    def of_pod(self, pod: PodInfo) -> LabelSelector:
        """Returns the merged selector of the pod's Services and controller; empty if there are none."""
        meta = pod.pod.metadata
        owner = next((one.uid for one in meta.ownerReferences if one.controller), "")
        labels: dict[str, str] = {}
        for one in self._services.selecting(meta.namespace, meta.labels) + self._replication.indexed("uid", owner):
            labels |= one.spec.selector
        found = (one.spec.selector for informer in self._sets for one in informer.indexed("uid", owner))
        own = convert(next(found, {}), LabelSelector)
        return LabelSelector({**labels, **own.matchLabels}, own.matchExpressions)
