"""DRA admin access to devices in use: allowed only for ResourceClaims in namespaces with the admin-access label."""

from apimachinery import Obj, errors
from apimachinery.fields import FieldError, Path, forbidden
from apiserver.interfaces import InternalObjectClient
from apiserver.registry.writer import WriteHook
from kinds import validation
from kinds.resources import require

LABEL = "resource.kubernetes.io/admin-access"
_REQUESTS = Path("spec").child("devices", "requests")
_RESULTS = Path("status").child("allocation", "devices", "results")


class AdminAccess(WriteHook):
    """Checks adminAccess when a ResourceClaim or ResourceClaimTemplate is created; the spec is immutable afterwards."""

    def __init__(self, objects: InternalObjectClient, plural: str) -> None:
        self._objects = objects
        self._info = require("resource.k8s.io/v1", plural)

    async def prepare(self, new: Obj | None, old: Obj | None, dry_run: bool) -> None:
        """Raises StatusError 422 if a new object requests adminAccess in a namespace without the label."""
        if new is not None and old is None and (path := _admin_request_path(new)) is not None:
            metadata = new["metadata"]
            if field_errors := await _check_namespace_label(self._objects, metadata["namespace"], path):
                field_errors += validation.validate_create(self._info, new)
                raise errors.invalid(self._info.group, self._info.kind, metadata.get("name") or "", field_errors)


async def validate_status_update(objects: InternalObjectClient, namespace: str, new: Obj, old: Obj) -> list[FieldError]:
    """Returns field errors if a ResourceClaim is newly allocated with adminAccess in a namespace without the label."""
    path = _admin_allocation_path(new)
    return (
        []
        if path is None or _admin_allocation_path(old) is not None
        else await _check_namespace_label(objects, namespace, path)
    )


async def _check_namespace_label(objects: InternalObjectClient, name: str, path: Path) -> list[FieldError]:
    namespace = await objects.find(require("v1", "namespaces"), "", name) or {}
    if ((namespace.get("metadata") or {}).get("labels") or {}).get(LABEL) == "true":
        return []
    detail = f"admin access to devices requires the `{LABEL}: true` label on the containing namespace"
    return [forbidden(path, detail)]


def _admin_request_path(obj: Obj) -> Path | None:
    """The path of the first request with admin access, in a claim or a template."""
    spec = obj.get("spec") or {}
    devices = ((spec.get("spec") or {}) if "spec" in spec else spec).get("devices") or {}
    for index, request in enumerate(devices.get("requests") or ()):
        if (request.get("exactly") or {}).get("adminAccess"):
            return _REQUESTS.index(index).child("adminAccess")
    return None


def _admin_allocation_path(status: Obj) -> Path | None:
    """The path of the first device allocated with admin access."""
    devices = (status.get("allocation") or {}).get("devices") or {}
    for index, result in enumerate(devices.get("results") or ()):
        if result.get("adminAccess"):
            return _RESULTS.index(index).child("adminAccess")
    return None
