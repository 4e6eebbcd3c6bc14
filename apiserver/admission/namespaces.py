"""Admission plugins that check the namespace of a request."""

from collections import OrderedDict

from apimachinery import Obj, errors
from apimachinery.errors import StatusError
from apiserver.admission.chain import WRITE_OPERATIONS, Plugin, PluginDependencies, admission_denied
from apiserver.interfaces import AdmissionRequest, InternalObjectClient, Operation
from kinds.resources import require

NAMESPACES = require("v1", "namespaces")


class NamespaceExists(Plugin):
    """Denies every write in a missing namespace, even deletes, which NamespaceLifecycle allows. Off by default."""

    operations = WRITE_OPERATIONS
    subresources = None
    enabled_by_default = False

    async def validate(self, request: AdmissionRequest) -> None:
        if request.namespace and request.info is not NAMESPACES:
            await find_namespace(self._objects, request.namespace)


class NamespaceAutoProvision(Plugin):
    """Creates a missing namespace when an object is created in it. Off by default."""

    operations = frozenset({Operation.CREATE})
    subresources = None
    enabled_by_default = False

    async def mutate(self, request: AdmissionRequest) -> None:
        if request.dry_run or not request.namespace or request.info is NAMESPACES:
            return
        try:
            await self._objects.ensure(NAMESPACES, {"metadata": {"name": request.namespace}})
        except StatusError as error:
            raise admission_denied(request, error) from error


async def find_namespace(objects: InternalObjectClient, name: str) -> Obj:
    """Returns a Namespace from the watch cache, falling back to etcd. Raises StatusError 404."""
    return await objects.get_or_raise(NAMESPACES, "", name)


IMMORTAL_NAMESPACES = frozenset({"default", "kube-system", "kube-public"})
LIVE_LOOKUP_SECONDS = 30.0  # read from etcd for this long after a deletion, since the cache may lag
MAX_LIVE_LOOKUPS = 100


class NamespaceLifecycle(Plugin):
    """Denies creates in missing or terminating namespaces, and the deletion of three system namespaces."""

    operations = WRITE_OPERATIONS
    subresources = None

    def __init__(self, dependencies: PluginDependencies) -> None:
        super().__init__(dependencies)
        self._deleted: OrderedDict[str, float] = OrderedDict()
        self._active: set[str] = set()
        self._objects.on_change(NAMESPACES, self._on_namespace_change)

    def _on_namespace_change(self, old: Obj | None, new: Obj | None) -> None:
        """Tracks the active namespaces, as a fast path for most requests."""
        if new is not None and namespace_phase(new) == "Active":
            self._active.add(new["metadata"]["name"])
        elif (namespace := new or old) is not None:
            self._active.discard(namespace["metadata"]["name"])

    async def mutate(self, request: AdmissionRequest) -> None:
        if request.info is NAMESPACES:
            if request.operation is Operation.DELETE:
                if request.name in IMMORTAL_NAMESPACES:
                    raise errors.forbidden("namespaces", "", request.name, "this namespace may not be deleted")
                self._deleted[request.name] = self._clock.monotonic() + LIVE_LOOKUP_SECONDS
                self._deleted.move_to_end(request.name)
                if len(self._deleted) > MAX_LIVE_LOOKUPS:
                    self._deleted.popitem(last=False)
            return
        if not request.namespace or request.operation in {Operation.DELETE, Operation.UPDATE}:
            return  # objects that outlived their namespace stay writable, for example to remove a finalizer
        if request.info.plural == "localsubjectaccessreviews":
            return  # a response about the namespace would tell this user whether it exists
        if request.namespace in self._active and request.namespace not in self._deleted:
            return
        namespace = await self._get_namespace(request.namespace)
        if request.operation is Operation.CREATE and namespace_phase(namespace) == "Terminating":
            reason = f"unable to create new content in namespace {request.namespace} because it is being terminated"
            denial = admission_denied(request, reason)
            assert denial.details is not None
            cause = {
                "reason": "NamespaceTerminating",
                "message": f"namespace {request.namespace} is being terminated",
                "field": "metadata.namespace",
            }
            denial.details["causes"] = [cause]
            raise denial

    async def _get_namespace(self, name: str) -> Obj:
        """The namespace from the cache, or from etcd if the cache may be behind. Raises StatusError 404."""
        namespace = self._objects.get(NAMESPACES, "", name)
        recently_deleted = self._deleted.get(name, 0.0) > self._clock.monotonic()
        if namespace is None or (recently_deleted and namespace_phase(namespace) == "Active"):
            return await self._objects.get_or_raise(NAMESPACES, "", name, bypass_cache=True)
        return namespace


def namespace_phase(namespace: Obj) -> str:
    return str((namespace.get("status") or {}).get("phase") or "Active")
