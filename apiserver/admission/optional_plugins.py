"""Admission plugins that are off unless listed in `--enable-admission-plugins`, as in upstream."""

import logging
from collections.abc import Iterator
from typing import Any

from apimachinery import Obj
from apimachinery.fields import SPEC, Path, aggregate, not_supported
from apimachinery.gvk import split_api_version
from apiserver.admission.chain import CORE, PODS, Plugin, PluginDependencies, admission_denied
from apiserver.interfaces import AdmissionRequest, AuthorizationAttributes, Operation
from kinds.podspec.validation import each_container
from kinds.rbac.rules import ALL


class DenyServiceExternalIPs(Plugin):
    """Denies new `externalIPs` on a Service, which would let it take over any IP address."""

    handles = frozenset({(CORE, "services")})
    enabled_by_default = False

    async def validate(self, request: AdmissionRequest) -> None:
        new, old = (((obj or {}).get("spec") or {}).get("externalIPs") or () for obj in (request.obj, request.old))
        if set(new) - set(old):
            raise admission_denied(request, "Use of external IPs is denied by admission control.")


log = logging.getLogger(__name__)


class AlwaysAdmit(Plugin):
    """Admits every request. Deprecated; for testing clients."""

    enabled_by_default = False

    def __init__(self, dependencies: PluginDependencies) -> None:
        super().__init__(dependencies)
        log.warning("the admission plugin %s is deprecated: remove it from --enable-admission-plugins", self.name)


class AlwaysDeny(AlwaysAdmit):
    """Denies every request. Deprecated; for testing clients."""

    operations = frozenset(Operation)
    subresources = None

    async def mutate(self, request: AdmissionRequest) -> None:
        raise admission_denied(request, "admission control is denying all modifications")


ALWAYS = "Always"


class AlwaysPullImages(Plugin):
    """Forces imagePullPolicy to Always, so that a pod without credentials cannot run a cached private image."""

    handles = PODS
    enabled_by_default = False

    async def mutate(self, request: AdmissionRequest) -> None:
        for _, parent, field in _pull_policy_fields(request):
            parent[field] = ALWAYS

    async def validate(self, request: AdmissionRequest) -> None:
        field_errors = [
            not_supported(path.child(field), parent.get(field) or "", (ALWAYS,))
            for path, parent, field in _pull_policy_fields(request)
            if parent.get(field) != ALWAYS
        ]
        if field_errors:
            raise admission_denied(request, aggregate(field_errors))


def _pull_policy_fields(request: AdmissionRequest) -> Iterator[tuple[Path, Obj, str]]:
    """Each pull policy of the pod: path, object, name of the field. Nothing if an update brings no new image."""
    containers = list(each_container(request.new.get("spec") or {}, SPEC))
    if request.operation is Operation.UPDATE:
        old_images = {
            old_container.get("image")
            for old_container, _ in each_container((request.old or {}).get("spec") or {}, SPEC)
        }
        if all(container.get("image") in old_images for container, _ in containers):
            return
    for container, path in containers:
        yield path, container, "imagePullPolicy"
    for index, volume in enumerate((request.new.get("spec") or {}).get("volumes") or ()):
        if volume.get("image") is not None:
            yield Path("spec", "volumes").index(index).child("image"), volume["image"], "pullPolicy"


class OwnerReferencesPermissionEnforcement(Plugin):
    """Protects ownerReferences, so that a user who may not delete an object cannot have it garbage-collected."""

    subresources = None
    enabled_by_default = False

    async def validate(self, request: AdmissionRequest) -> None:
        metadata = ((obj or {}).get("metadata") or {} for obj in (request.obj, request.old))
        new, old = (list(entry.get("ownerReferences") or ()) for entry in metadata)
        if new == old:
            return
        if request.operation is Operation.UPDATE:
            info = request.info
            target = {"namespace": request.namespace, "name": request.name}
            attributes = AuthorizationAttributes(
                request.user, "delete", "", info.group, info.version, info.plural, **target
            )
            if not await self._is_authorized(attributes):
                raise admission_denied(request, "cannot set an ownerRef on a resource you can't delete")
        already_blocking = {entry.get("uid") for entry in old if entry.get("blockOwnerDeletion")}
        blocking = [
            entry for entry in new if entry.get("blockOwnerDeletion") and entry.get("uid") not in already_blocking
        ]
        wildcard_attributes = AuthorizationAttributes(request.user, "update", "", ALL, ALL, ALL, "finalizers", name=ALL)
        if blocking and not await self._is_authorized(wildcard_attributes):
            for owner in blocking:
                await self._check_blocking(request, owner)

    async def _check_blocking(self, request: AdmissionRequest, owner: dict[str, Any]) -> None:
        group, version = split_api_version(owner.get("apiVersion") or "")
        info = self._catalog.find_kind(group, version, owner.get("kind") or "")
        prefix = "cannot set blockOwnerDeletion"
        if info is None:
            raise admission_denied(
                request, f"{prefix} in this case because cannot find RESTMapping for the owner's kind"
            )
        attributes = AuthorizationAttributes(
            request.user,
            "update",
            group=group,
            version=version,
            resource=info.plural,
            subresource="finalizers",
            namespace=request.namespace if info.namespaced else "",
            name=owner.get("name") or "",
        )
        if not await self._is_authorized(attributes):
            raise admission_denied(
                request, f"{prefix} if an ownerReference refers to a resource you can't set finalizers on"
            )
