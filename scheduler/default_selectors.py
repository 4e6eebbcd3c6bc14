"""Which pods are spread over nodes and zones by default: those that a new pod's Services and controller select.

Upstream's pkg/scheduler/framework/plugins/helper/spread.go has the same rule. Other controllers, such as Jobs, do not
count.
"""

from collections.abc import Callable
from functools import partial

from msgspec import Struct, convert

from apimachinery import Obj
from kubeclient.informer import Informers
from kubeclient.views import BriefMeta, LabelSelector
from scheduler.pod_info import PodInfo


class Meta(BriefMeta, frozen=True):
    uid: str = ""


class Spec(Struct, frozen=True):
    """`selector` has labels in Services and ReplicationControllers, otherwise the form of a LabelSelector."""

    selector: Obj = {}


class Selecting(Struct, frozen=True):
    metadata: Meta
    spec: Spec = Spec()


class DefaultSelectors:
    def __init__(self, informers: Informers) -> None:
        self._services = informers.of("/api/v1/services", Selecting)
        self._controllers: dict[str, LabelSelector] = {}
        informers.of("/api/v1/replicationcontrollers", Selecting).add_handler(partial(self._changed, LabelSelector))
        for plural in ("replicasets", "statefulsets"):
            read = partial(convert, type=LabelSelector)
            informers.of(f"/apis/apps/v1/{plural}", Selecting).add_handler(partial(self._changed, read))

    def _changed(self, read: Callable[[Obj], LabelSelector], old: Selecting | None, new: Selecting | None) -> None:
        if old == new:
            return
        if old is not None:
            self._controllers.pop(old.metadata.uid, None)
        if new is not None:
            self._controllers[new.metadata.uid] = read(new.spec.selector)

    def of_pod(self, pod: PodInfo) -> LabelSelector:
        """Empty if nothing selects the pod."""
        meta = pod.pod.metadata
        owner = next((one.uid for one in meta.ownerReferences if one.controller), "")
        labels: dict[str, str] = {}
        for service in self._services.selecting(meta.namespace, meta.labels):
            labels |= service.spec.selector
        own = self._controllers.get(owner, LabelSelector())
        return LabelSelector({**labels, **own.matchLabels}, own.matchExpressions)
