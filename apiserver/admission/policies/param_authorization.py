"""Checks that the author of an admission policy or binding may read its parameter objects.

The apiserver reads them with its own permissions. Upstream checks this during field validation; here it is a validating
admission plugin with the same responses.
"""

from apimachinery import Obj, errors
from apimachinery.fields import Path, forbidden
from apimachinery.gvk import split_api_version
from apiserver.admission.chain import Plugin
from apiserver.authz.rbac import MASTERS
from apiserver.interfaces import AdmissionRequest, Attributes, User
from kinds.parts.fields import same
from kinds.rbac.rules import ALL
from kinds.resources import require

GROUP = "admissionregistration.k8s.io"
#: Kind of binding -> kind of the policies that it binds.
_POLICIES = {
    "validatingadmissionpolicybindings": "validatingadmissionpolicies",
    "mutatingadmissionpolicybindings": "mutatingadmissionpolicies",
}
_UNKNOWN = (ALL, ALL, ALL)


class AuthorRights(Plugin):
    """Requires read permission on a policy's paramKind or a binding's paramRef. Always enabled."""

    handles = frozenset((GROUP, plural) for plural in (*_POLICIES, *_POLICIES.values()))

    async def validate(self, request: AdmissionRequest) -> None:
        """Checks the author's read permission. Raises StatusError 422 naming the field, as upstream does."""
        if MASTERS in request.user.groups:
            return
        spec, before = request.new["spec"], (request.old or {}).get("spec") or {}
        if request.info.plural in _POLICIES:
            field, why = "paramRef", await self._binding(request, spec, before)
        else:
            field, why = "paramKind", await self._policy(request.user, spec, before)
        if why:
            problem = forbidden(Path("spec").child(field), why)
            raise errors.invalid(GROUP, request.info.kind, request.new["metadata"].get("name") or "", [problem])

    async def _policy(self, user: User, spec: Obj, before: Obj) -> str:
        """Returns a denial message if the policy's author may not read its paramKind, otherwise ""."""
        kind = spec.get("paramKind")
        if not kind or same(kind, before.get("paramKind")):
            return ""
        (group, version, plural), _ = self._resource(kind)
        attributes = Attributes(user, "get", "", group, version, plural, namespace=ALL, name=ALL)
        if await self._allowed(attributes):
            return ""
        named = f"kind={kind.get('kind') or ''}, apiVersion={kind.get('apiVersion') or ''}"
        return f'user {shown(user)} must have "get" permission on all objects of the referenced paramKind ({named})'

    async def _binding(self, request: AdmissionRequest, spec: Obj, before: Obj) -> str:
        """Returns a denial message if the binding's author may not get or list its paramRef, otherwise ""."""
        reference = spec.get("paramRef")
        if not reference or (
            spec["policyName"] == before.get("policyName") and same(reference, before.get("paramRef"))
        ):
            return ""
        policies = require(request.info.api_version, _POLICIES[request.info.plural])
        policy = await self._objects.get_latest(policies, "", spec["policyName"])
        kind = policy["spec"].get("paramKind") if policy is not None else None
        (group, version, plural), problem = self._resource(kind) if kind else (_UNKNOWN, "")
        if policy is None:
            problem = f"get policy {spec['policyName']}"
        name, namespace = reference.get("name") or "", reference.get("namespace") or ""
        verb = "get" if name else "list"
        attributes = Attributes(request.user, verb, "", group, version, plural, namespace=namespace, name=name)
        if await self._allowed(attributes):
            return ""
        who = shown(request.user)
        if problem:
            lacking = f'user {who} does not have "{verb}" permission for all groups, versions and resources'
            return f"unable to {problem} to determine minimum required permissions and {lacking}"
        return f'user {who} does not have "{verb}" permission on the object referenced by paramRef'

    def _resource(self, kind: Obj) -> tuple[tuple[str, str, str], str]:
        """Returns (group, version, plural) of a paramKind, and an error message or "".

        Unresolved parts are wildcards, so the author then needs permission on all resources.
        """
        named = f"paramKind &{{{kind.get('apiVersion') or ''} {kind.get('kind') or ''}}}"
        try:
            group, version = split_api_version(kind.get("apiVersion") or "")
        except ValueError:
            return _UNKNOWN, f"parse {named}"
        info = self._catalog.find_kind(group, version, kind.get("kind") or "")
        if info is None:
            return (group, version, ALL), f"resolve {named}"
        return (group, version, info.plural), ""


def shown(user: User) -> str:
    """Formats a user as Go does."""
    extra = " ".join(f"{key}:[{' '.join(values)}]" for key, values in sorted(user.extra.items()))
    return f"&{{{user.name} {user.uid} [{' '.join(user.groups)}] map[{extra}]}}"
