"""Reconcile plans: a controller's API writes as data, in batches that run in order.

A controller computes a plan from the informer caches and one `now`. The actions of a batch are independent; a batch
starts when the previous one has succeeded. If an action fails, the key is requeued and gets a new plan.

If a plan covers the objects of several users, put each object's batches into `independent`, so that a rejected write
for one object does not block the others.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from apimachinery import Obj
from kubeclient.rest import MERGE_PATCH, STRATEGIC_MERGE_PATCH


@dataclass(frozen=True, slots=True)
class OutcomeEvents:
    """The Kubernetes Events to record when a controller's API write succeeds or fails.

    Their messages may use the placeholders `{name}` and `{error}`.
    """

    reference: Obj
    succeeded: tuple[str, str] | None = None  # (reason, message) of a Normal event
    failed: tuple[str, str] | None = None  # (reason, message) of a Warning event
    prevented: tuple[str, str] | None = None  # a second Warning event, about the consequence of the failure


@dataclass(frozen=True, slots=True)
class Create:
    """A planned API write that creates an object, by a POST to a collection such as `/api/v1/namespaces/x/pods`."""

    path: str
    body: Obj
    ignore_exists: bool = False
    events: OutcomeEvents | None = None


@dataclass(frozen=True, slots=True)
class Replace:
    """A planned API write that replaces an object or subresource with a PUT.

    A resourceVersion in the body makes it conditional.
    """

    path: str
    body: Obj


@dataclass(frozen=True, slots=True)
class Patch:
    """A patch of an object or subresource (`…/status`). Include uid and resourceVersion to make it conditional."""

    path: str
    body: Any
    content_type: str = STRATEGIC_MERGE_PATCH
    ignore_not_found: bool = True
    #: Path and uid of an object. If it is gone or being deleted, which a cache may not show yet, nothing is changed.
    required_owner: tuple[str, str] | None = None
    #: A conflict is not reported, since it only means that the cache was behind.
    events: OutcomeEvents | None = None


@dataclass(frozen=True, slots=True)
class Delete:
    path: str
    uid: str = ""
    resource_version: str = ""
    propagation: str = "Background"
    grace_seconds: int | None = None
    events: OutcomeEvents | None = None


@dataclass(frozen=True, slots=True)
class Event:
    reference: Obj
    type: str
    reason: str
    message: str


Action = Create | Replace | Patch | Delete | Event

Batches = Sequence[Sequence[Action]]


@dataclass(frozen=True, slots=True)
class Plan:
    """The result of a reconcile: the API writes to make, and when to requeue.

    `requeue_after` is in seconds. `independent` holds per-object batches that run after `batches`; a rejected action
    only aborts its own object's. Batches may be empty. Objects run in slow-start groups of one, two, four and so on;
    with `stop_on_error`, no new group starts after a rejection.
    """

    batches: Batches = field(default_factory=tuple)
    requeue_after: float | None = None
    independent: Sequence[Batches] = field(default_factory=tuple)
    stop_on_error: bool = False

    @property
    def is_empty(self) -> bool:
        return not any(self.batches) and not any(any(batches) for batches in self.independent)


EMPTY_PLAN = Plan()


def min_delay(*delays: float | None) -> float | None:
    """Returns the shortest requeue delay; None means no requeue."""
    return min((delay for delay in delays if delay is not None), default=None)


def merge_status(path: str, status: Obj, resource_version: str = "") -> Patch:
    """Returns a planned merge patch of an object's status subresource.

    With `resource_version`, it fails if the object has changed.
    """
    body: Obj = {"status": status}
    if resource_version:
        body["metadata"] = {"resourceVersion": resource_version}
    return Patch(f"{path}/status", body, MERGE_PATCH)


def collection_and_key(path: str, name: str = "") -> tuple[str, str]:
    """Splits an object's API path into its collection path and informer key.

    For example, `/api/v1/namespaces/x/pods/y/status` gives (`/api/v1/pods`, `x/y`). For the path of a POST, pass the
    created object's `name`.
    """
    parts = path.strip("/").split("/")
    head, rest = (parts[:2], parts[2:]) if parts[0] == "api" else (parts[:3], parts[3:])
    namespace = ""
    if rest[0] == "namespaces" and len(rest) > 2 and rest[2] not in ("status", "finalize"):
        namespace = rest[1]
        rest = rest[2:]
    name = name or (rest[1] if len(rest) > 1 else "")
    collection = "/" + "/".join([*head, rest[0]])
    return collection, f"{namespace}/{name}" if namespace else name
