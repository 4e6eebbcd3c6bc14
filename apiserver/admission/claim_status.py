"""Checks who may write the status of ResourceClaims: each part of the status needs a right of its own.

The right to write `resourceclaims/status` is not enough. To change which devices a claim gets, or which pods use them,
a user needs the same verb on `resourceclaims/binding` in the whole cluster. To change the reported state of a device, a
user needs a verb on `resourceclaims/driver` with the driver's name: `arbitrary-node:update` for devices of any node,
`associated-node:update` for devices of the node on which the user's own pod runs.
"""

from msgspec.structs import replace

from apimachinery import Obj, errors
from apimachinery.errors import StatusError
from apimachinery.fields import FieldError, Path, forbidden
from apiserver.admission.chain import Plugin
from apiserver.authn.impersonation import NODE_NAME
from apiserver.authn.service_account import split_username
from apiserver.authz.denial import forbidden as denied
from apiserver.ports import AccessDecision, AdmissionRequest, Attributes, Operation, User, decided
from apiserver.registry import admin_access
from kinds.parts.fields import same

GROUP = "resource.k8s.io"
_STATUS = Path("status")
_DEVICE = ("driver", "pool", "device", "shareID")


class ClaimStatusRights(Plugin):
    """No flag turns it off."""

    handles = frozenset({(GROUP, "resourceclaims")})
    operations = frozenset({Operation.UPDATE})
    subresources = frozenset({"status"})

    async def validate(self, request: AdmissionRequest) -> None:
        """Raises StatusError 422 that names the fields, as upstream does."""
        new, old = request.new.get("status") or {}, (request.old or {}).get("status") or {}
        found = await admin_access.problems_of_status(self._objects, request.namespace, new, old)
        asked = Attributes(
            request.user, request.verb, "", GROUP, request.info.version, "resourceclaims", "status", request.namespace
        )
        found += [*await self._binding(asked, new, old), *await self._devices(asked, new, old)]
        if found:
            raise errors.invalid(GROUP, "ResourceClaim", request.name, found)

    async def _binding(self, asked: Attributes, new: Obj, old: Obj) -> list[FieldError]:
        if all(same(new.get(field), old.get(field)) for field in ("allocation", "reservedFor")):
            return []
        refusal = await self._refusal(replace(asked, subresource="binding", namespace=""))
        if refusal is None:
            return []
        needed = f'requires resource="resourceclaims/binding", verb="{asked.verb}" permission'
        detail = f"changing status.allocation or status.reservedFor {needed}: {refusal.message}"
        return [forbidden(_STATUS.child("allocation"), detail)]

    async def _devices(self, asked: Attributes, new: Obj, old: Obj) -> list[FieldError]:
        if not new.get("allocation"):  # without an allocation there are no devices to report on
            return []
        places = ["associated-node", "arbitrary-node"]
        if not runs_on(asked.user, allocated_node(new["allocation"])):
            places.remove("associated-node")
        verbs = [f"{place}:{asked.verb}" for place in places]
        found = []
        for driver in sorted(changed_drivers(new, old)):
            refusals: list[str] = []
            for verb in verbs:
                refusal = await self._refusal(replace(asked, verb=verb, subresource="driver", name=driver))
                if refusal is None:
                    break
                refusals.append(refusal.message)
            else:
                needed = f'requires resource="resourceclaims/driver", verb="[{" ".join(verbs)}]" permission'
                found.append(forbidden(_STATUS.child("devices"), f"changing status.devices {needed}: {refusals[0]}"))
        return found

    async def _refusal(self, question: Attributes) -> StatusError | None:
        verdict, reason = await decided(self._authorizer, question)
        return None if verdict is AccessDecision.ALLOW else denied(question, reason)


def changed_drivers(new: Obj, old: Obj) -> set[str]:
    """The names of the drivers whose device status differs between the two objects."""
    before, after = (
        {tuple(str(one.get(field) or "") for field in _DEVICE): one for one in status.get("devices") or ()}
        for status in (old, new)
    )
    return {key[0] for key in before.keys() | after.keys() if not same(before.get(key), after.get(key))}


def allocated_node(allocation: Obj) -> str:
    """The one node on which the devices are, "" where they can be used from several."""
    match (allocation.get("nodeSelector") or {}).get("nodeSelectorTerms"):
        case [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [str(name)]}]} as term]:
            return "" if term.get("matchExpressions") else name
    return ""


def runs_on(user: User, node: str) -> bool:
    """Whether the user is the service account of a pod on that node, as its token says."""
    return bool(node) and split_username(user.name) is not None and user.extra.get(NODE_NAME) == (node,)
