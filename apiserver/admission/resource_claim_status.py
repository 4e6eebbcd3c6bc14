"""Authorizes ResourceClaim status updates field by field.

Permission on `resourceclaims/status` is not enough. Changing `allocation` or `reservedFor` needs the same verb on
`resourceclaims/binding`, cluster-wide. Changing a device's status needs a verb on `resourceclaims/driver` for the
driver's name: `arbitrary-node:update` for devices of any node, or `associated-node:update` for devices of the node that
runs the user's pod.
"""

from msgspec.structs import replace

from apimachinery import Obj, errors
from apimachinery.errors import StatusError
from apimachinery.fields import FieldError, Path, forbidden
from apiserver.admission.chain import Plugin
from apiserver.authn.impersonation import NODE_NAME
from apiserver.authn.service_account import split_username
from apiserver.authz.denial import forbidden as denied
from apiserver.interfaces import AccessDecision, AdmissionRequest, Attributes, Operation, User, authorize_or_deny
from apiserver.registry import admin_access
from kinds.parts.fields import same

GROUP = "resource.k8s.io"
_STATUS = Path("status")
_DEVICE = ("driver", "pool", "device", "shareID")


class ClaimStatusRights(Plugin):
    """Checks the per-field permissions of a ResourceClaim status update. Always enabled."""

    handles = frozenset({(GROUP, "resourceclaims")})
    operations = frozenset({Operation.UPDATE})
    subresources = frozenset({"status"})

    async def validate(self, request: AdmissionRequest) -> None:
        """Checks admin access, binding and driver permissions. Raises StatusError 422 naming the fields,
        like upstream.
        """
        new, old = request.new.get("status") or {}, (request.old or {}).get("status") or {}
        found = await admin_access.problems_of_status(self._objects, request.namespace, new, old)
        attributes = Attributes(
            request.user, request.verb, "", GROUP, request.info.version, "resourceclaims", "status", request.namespace
        )
        found += [*await self._binding(attributes, new, old), *await self._devices(attributes, new, old)]
        if found:
            raise errors.invalid(GROUP, "ResourceClaim", request.name, found)

    async def _binding(self, attributes: Attributes, new: Obj, old: Obj) -> list[FieldError]:
        if all(same(new.get(field), old.get(field)) for field in ("allocation", "reservedFor")):
            return []
        denial = await self._refusal(replace(attributes, subresource="binding", namespace=""))
        if denial is None:
            return []
        needed = f'requires resource="resourceclaims/binding", verb="{attributes.verb}" permission'
        detail = f"changing status.allocation or status.reservedFor {needed}: {denial.message}"
        return [forbidden(_STATUS.child("allocation"), detail)]

    async def _devices(self, attributes: Attributes, new: Obj, old: Obj) -> list[FieldError]:
        if not new.get("allocation"):  # without an allocation there are no devices to report on
            return []
        places = ["associated-node", "arbitrary-node"]
        if not runs_on(attributes.user, allocated_node(new["allocation"])):
            places.remove("associated-node")
        verbs = [f"{place}:{attributes.verb}" for place in places]
        found = []
        for driver in sorted(changed_drivers(new, old)):
            failures: list[str] = []
            for verb in verbs:
                denial = await self._refusal(replace(attributes, verb=verb, subresource="driver", name=driver))
                if denial is None:
                    break
                failures.append(denial.message)
            else:
                needed = f'requires resource="resourceclaims/driver", verb="[{" ".join(verbs)}]" permission'
                found.append(forbidden(_STATUS.child("devices"), f"changing status.devices {needed}: {failures[0]}"))
        return found

    async def _refusal(self, question: Attributes) -> StatusError | None:
        verdict, reason = await authorize_or_deny(self._authorizer, question)
        return None if verdict is AccessDecision.ALLOW else denied(question, reason)


def changed_drivers(new: Obj, old: Obj) -> set[str]:
    """The names of the drivers whose device status differs between the two objects."""
    before, after = (
        {tuple(str(one.get(field) or "") for field in _DEVICE): one for one in status.get("devices") or ()}
        for status in (old, new)
    )
    return {key[0] for key in before.keys() | after.keys() if not same(before.get(key), after.get(key))}


def allocated_node(allocation: Obj) -> str:
    """Returns the node to which a ResourceClaim allocation is pinned, or "" if it is usable from several nodes."""
    match (allocation.get("nodeSelector") or {}).get("nodeSelectorTerms"):
        case [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [str(name)]}]} as term]:
            return "" if term.get("matchExpressions") else name
    return ""


def runs_on(user: User, node: str) -> bool:
    """Whether the user is the service account of a pod on that node, as its token says."""
    return bool(node) and split_username(user.name) is not None and user.extra.get(NODE_NAME) == (node,)
