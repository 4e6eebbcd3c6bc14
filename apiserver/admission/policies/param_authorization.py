"""Checks that the author of an admission policy or binding may read its parameter objects.

The apiserver reads them with its own permissions. Upstream checks this during field validation; here it is a validating
admission plugin with the same responses.
"""

from apimachinery import Obj, errors
from apimachinery.fields import Path, forbidden
from apimachinery.gvk import split_api_version
from apiserver.admission.chain import Plugin
from apiserver.authz.rbac import MASTERS
from apiserver.interfaces import AdmissionRequest, AuthorizationAttributes, User
from kinds.parts.fields import semantic_equal
from kinds.rbac.rules import ALL
from kinds.resources import require

GROUP = "admissionregistration.k8s.io"
#: Kind of binding -> kind of the policies that it binds.
_POLICY_RESOURCE_BY_BINDING = {
    "validatingadmissionpolicybindings": "validatingadmissionpolicies",
    "mutatingadmissionpolicybindings": "mutatingadmissionpolicies",
}
_UNKNOWN = (ALL, ALL, ALL)


class PolicyParamAuthorization(Plugin):
    """Requires read permission on a policy's paramKind or a binding's paramRef. Always enabled."""

    handles = frozenset(
        (GROUP, plural) for plural in (*_POLICY_RESOURCE_BY_BINDING, *_POLICY_RESOURCE_BY_BINDING.values())
    )

    async def validate(self, request: AdmissionRequest) -> None:
        """Checks the author's read permission. Raises StatusError 422 naming the field, as upstream does."""
        if MASTERS in request.user.groups:
            return
        spec, old_spec = request.new["spec"], (request.old or {}).get("spec") or {}
        if request.info.plural in _POLICY_RESOURCE_BY_BINDING:
            field, reason = "paramRef", await self._check_param_ref(request, spec, old_spec)
        else:
            field, reason = "paramKind", await self._check_param_kind(request.user, spec, old_spec)
        if reason:
            problem = forbidden(Path("spec").child(field), reason)
            raise errors.invalid(GROUP, request.info.kind, request.new["metadata"].get("name") or "", [problem])

    async def _check_param_kind(self, user: User, spec: Obj, old_spec: Obj) -> str:
        """Returns a denial message if the policy's author may not read its paramKind, otherwise ""."""
        kind = spec.get("paramKind")
        if not kind or semantic_equal(kind, old_spec.get("paramKind")):
            return ""
        (group, version, plural), _ = self._resolve_param_kind(kind)
        attributes = AuthorizationAttributes(user, "get", "", group, version, plural, namespace=ALL, name=ALL)
        if await self._is_authorized(attributes):
            return ""
        description = f"kind={kind.get('kind') or ''}, apiVersion={kind.get('apiVersion') or ''}"
        return (
            f'user {format_user(user)} must have "get" permission on all objects '
            f"of the referenced paramKind ({description})"
        )

    async def _check_param_ref(self, request: AdmissionRequest, spec: Obj, old_spec: Obj) -> str:
        """Returns a denial message if the binding's author may not get or list its paramRef, otherwise ""."""
        reference = spec.get("paramRef")
        if not reference or (
            spec["policyName"] == old_spec.get("policyName") and semantic_equal(reference, old_spec.get("paramRef"))
        ):
            return ""
        policies = require(request.info.api_version, _POLICY_RESOURCE_BY_BINDING[request.info.plural])
        policy = await self._objects.get_latest(policies, "", spec["policyName"])
        kind = policy["spec"].get("paramKind") if policy is not None else None
        (group, version, plural), problem = self._resolve_param_kind(kind) if kind else (_UNKNOWN, "")
        if policy is None:
            problem = f"get policy {spec['policyName']}"
        name = reference.get("name") or ""
        namespace = reference.get("namespace") or ""
        verb = "get" if name else "list"
        attributes = AuthorizationAttributes(
            request.user, verb, "", group, version, plural, namespace=namespace, name=name
        )
        if await self._is_authorized(attributes):
            return ""
        user_text = format_user(request.user)
        if problem:
            denial = f'user {user_text} does not have "{verb}" permission for all groups, versions and resources'
            return f"unable to {problem} to determine minimum required permissions and {denial}"
        return f'user {user_text} does not have "{verb}" permission on the object referenced by paramRef'

    def _resolve_param_kind(self, kind: Obj) -> tuple[tuple[str, str, str], str]:
        """Returns (group, version, plural) of a paramKind, and an error message or "".

        Unresolved parts are wildcards, so the author then needs permission on all resources.
        """
        description = f"paramKind &{{{kind.get('apiVersion') or ''} {kind.get('kind') or ''}}}"
        try:
            group, version = split_api_version(kind.get("apiVersion") or "")
        except ValueError:
            return _UNKNOWN, f"parse {description}"
        info = self._catalog.find_kind(group, version, kind.get("kind") or "")
        if info is None:
            return (group, version, ALL), f"resolve {description}"
        return (group, version, info.plural), ""


def format_user(user: User) -> str:
    """Formats a user as Go prints its struct, `&{name uid [groups] map[extra]}`, to match upstream's messages."""
    extra = " ".join(f"{key}:[{' '.join(values)}]" for key, values in sorted(user.extra.items()))
    return f"&{{{user.name} {user.uid} [{' '.join(user.groups)}] map[{extra}]}}"
