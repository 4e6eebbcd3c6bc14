"""Sends a pod's status to the apiserver: one request at a time, always with the newest value, until it is accepted."""

import asyncio
import logging

from apimachinery import Obj
from apimachinery.errors import StatusError
from component_base.clock import Clock
from component_base.tasks import spawn
from kubeclient.failures import failures
from kubelet.api import Api, pod_path
from kubelet.pod import Pod, from_object
from kubelet.sync.conditions import TRANSIENT_CONDITIONS, is_own

log = logging.getLogger(__name__)
KUBELET_OWNED_FIELDS = (
    "phase",
    "podIP",
    "podIPs",
    "containerStatuses",
    "initContainerStatuses",
    "ephemeralContainerStatuses",
)
FIRST_DELAY = 0.2
MAX_DELAY = 10.0
#: The minimum seconds between overwrites of another writer's change, to limit write loops.
REPAIR_PAUSE = 1.0
#: Seconds between checks whether the mirror pod exists.
MIRROR_DELAY = 1.0


def status_patch(uid: str, wanted: Obj, before: Obj) -> Obj:
    """Returns a strategic merge patch from `before` to `desired`, with only the conditions that the kubelet owns."""
    patch: Obj = {key: value for key, value in wanted.items() if before.get(key) != value}
    for key in before:
        if key in ("reason", "message", "podIP", "podIPs", "nominatedNodeName") and key not in wanted:
            patch[key] = None
    if "conditions" in patch:
        previous = {c["type"]: c for c in before.get("conditions") or ()}
        patch["conditions"] = [
            # Conditions merge by type, so a removed field, such as a reason, must be set to null.
            dict.fromkeys(previous.get(c["type"], {}).keys() - c.keys()) | c
            for c in wanted["conditions"]
            if is_own(c)
        ]
        gone = [
            kind
            for kind in TRANSIENT_CONDITIONS
            if kind in previous and all(c["type"] != kind for c in wanted["conditions"])
        ]
        patch["conditions"] += [{"type": kind, "$patch": "delete"} for kind in gone]
    for key in ("podIPs", "hostIPs"):
        # These lists merge by address, so without this directive old addresses would stay.
        if patch.get(key) and before.get(key):
            patch[key] = [*patch[key], {"$patch": "replace"}]
    return {"metadata": {"uid": uid}, "status": patch} if uid else {"status": patch}


def _ours(status: Obj) -> Obj:
    """Returns the part of a status that only the kubelet writes."""
    ours: Obj = {key: status.get(key) or None for key in KUBELET_OWNED_FIELDS}
    for condition in status.get("conditions") or ():
        if is_own(condition):
            ours[condition["type"]] = tuple(condition.get(key) for key in ("status", "reason", "message"))
    return ours


def _version(pod: Pod) -> int:
    """Returns the resourceVersion as an integer; it increases with every write of a resource (KEP-5504)."""
    return int(pod.metadata.resourceVersion or 0)


class StatusPublisher:
    """Publishes the status of one pod. `gone` becomes true when the pod no longer exists in the API.

    Other components change a pod's status, too: the node lifecycle controller sets Ready to False while the node does
    not report. `on_pod_update` gets every version from the watch. If one is newer than our last write and differs, or
    the cluster was restored from a backup, our status is sent again.
    """

    def __init__(self, api: Api, clock: Clock, pod: Pod) -> None:
        self._api, self._clock = api, clock
        # The status of a static pod is written to its mirror pod, which has another uid and may not exist yet.
        self._uid = "" if pod.is_static else pod.uid
        self._path = pod_path(pod.metadata.namespace, pod.metadata.name, "status")
        self._wanted: Obj | None = None
        #: The base for the next patch. It is the same object as `_accepted.status` after another writer's change.
        self._sent: Obj = dict(pod.status)
        self._repaired_at = -REPAIR_PAUSE
        #: The newest version that contains our status, as the apiserver has stored it.
        self._accepted = pod
        self._seen = pod
        #: The API has an older version than before, from a backup.
        self._went_back = False
        self._is_sending = False
        #: The apiserver has accepted or rejected the newest status.
        self._answered = asyncio.Event()
        self._answered.set()
        self.gone = False

    def publish(self, status: Obj) -> None:
        self._wanted = status
        self._kick()

    def send_again(self) -> None:
        """Resends the whole status, for a recreated mirror pod that has none yet."""
        self._sent = {}
        self._kick()

    def observed(self, pod: Pod) -> None:
        """Records a watch update of the pod or its mirror pod, and resends the status if it was overwritten."""
        self._went_back |= _version(pod) < _version(self._seen)
        self._seen = pod
        if not self._is_sending:
            self._compare()
            self._kick()

    def _compare(self) -> None:
        """If another writer has changed our part of the status since, sends ours again."""
        seen, accepted = self._seen, self._accepted
        is_old = seen.metadata.uid != accepted.metadata.uid or _version(seen) <= _version(accepted)
        if is_old and not self._went_back:
            return
        if self._went_back or _ours(seen.status) != _ours(accepted.status):
            self._sent = seen.status
        self._accepted, self._went_back = seen, False

    def _kick(self) -> None:
        if self._wanted not in (None, self._sent):
            self._answered.clear()
            if not self._is_sending:
                self._is_sending = True
                spawn(self._send(), f"status of {self._path}")

    async def flush(self) -> None:
        """Waits until the apiserver has accepted or rejected the newest status, or the pod is gone."""
        await self._answered.wait()

    async def _send(self) -> None:
        delay = FIRST_DELAY
        try:
            while not self.gone and self._wanted is not None and self._wanted != self._sent:
                if self._sent is self._accepted.status:
                    await self._clock.sleep(self._repaired_at + REPAIR_PAUSE - self._clock.monotonic())
                    self._repaired_at = self._clock.monotonic()
                wanted = self._wanted
                try:
                    patch = status_patch(self._uid, wanted, self._sent)
                    response = from_object(await self._api.patch(self._path, patch))
                    # Other writers may have changed fields outside the patch, before the watch delivered it.
                    expected = self._accepted.status | {key: response.status.get(key) for key in patch["status"]}
                    self._sent = wanted if _ours(response.status) == _ours(expected) else response.status
                    self._accepted, delay = response, FIRST_DELAY
                except failures() as error:
                    code = error.code if isinstance(error, StatusError) else 0
                    if self._uid and code in (404, 409) and await self._is_gone():  # 403 may be transient
                        self.gone = True
                    elif not self._uid and code == 404:
                        await self._clock.sleep(MIRROR_DELAY)
                    else:
                        # it may be permanent, and pods must still terminate
                        if code in (400, 422) and wanted is self._wanted:
                            self._answered.set()
                        log.warning("cannot send %s, retrying in %.1f s: %s", self._path, delay, error)
                        await self._clock.sleep(delay)
                        delay = min(delay * 2, MAX_DELAY)
                self._compare()  # also after an error: the patch may have arrived
        finally:
            self._is_sending = False
            self._answered.set()

    async def _is_gone(self) -> bool:
        try:
            found = await self._api.get(self._path.removesuffix("/status"))
        except failures() as error:
            # For pods of other nodes and deleted pods, the node authorizer returns 403.
            return isinstance(error, StatusError) and error.code in (403, 404)
        return bool(found["metadata"]["uid"] != self._uid)
