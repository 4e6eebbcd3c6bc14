"""RBAC privilege escalation prevention: users grant only permissions they hold, unless they may `escalate` or `bind`.

Upstream checks this in the RBAC registry; here it is a validating admission plugin with the same responses.
"""

from apimachinery import Obj
from apimachinery.errors import StatusError
from apimachinery.fields import aggregate, quote
from apiserver.admission.chain import Plugin, admission_denied
from apiserver.authz.rbac import GROUP, MASTERS, RbacIndex
from apiserver.interfaces import AdmissionRequest, AuthorizationAttributes, Authorizer
from kinds.rbac.rules import ALL, AccessRule, quoted_list, uncovered_rules

CLUSTER_ADMIN_RULES = (AccessRule((ALL,), (ALL,), (ALL,)), AccessRule((ALL,), paths=(ALL,)))
ROLES = ("roles", "clusterroles")
BINDINGS = ("rolebindings", "clusterrolebindings")
_GC_FIELDS = ("ownerReferences", "finalizers", "selfLink", "managedFields", "resourceVersion", "generation")


class EscalationCheck(Plugin):
    """Denies roles and bindings that escalate privileges. Always enabled if RBAC is an authorization mode."""

    handles = frozenset((GROUP, plural) for plural in (*ROLES, *BINDINGS))

    def __init__(self, authorizer: Authorizer, index: RbacIndex) -> None:
        self._authorizer = authorizer
        self._index = index

    async def validate(self, request: AdmissionRequest) -> None:
        if MASTERS in request.user.groups:
            return
        if request.old is not None and only_gc_fields_changed(request.new, request.old):
            return
        if request.info.plural in ROLES:
            await self._check_role(request, request.new)
        else:
            role = request.new.get("roleRef") or {}
            kind = role.get("kind", "")
            name = role.get("name", "")
            if await self._has_permission(request, "bind", f"{kind.lower()}s", name):
                return
            self._confirm_no_escalation(request, self._index.rules_of(kind, request.namespace, name))

    async def _check_role(self, request: AdmissionRequest, role: Obj) -> None:
        name = "" if request.verb == "create" else request.name  # as upstream: only a name in the path counts
        if await self._has_permission(request, "escalate", request.info.plural, name):
            return
        self._confirm_no_escalation(request, [AccessRule.from_policy_rule(rule) for rule in role.get("rules") or ()])
        if any(
            (version.get("aggregationRule") or {}).get("clusterRoleSelectors") for version in (role, request.old or {})
        ):
            try:
                self._confirm_no_escalation(request, CLUSTER_ADMIN_RULES)
            except StatusError:
                raise admission_denied(
                    request, "must have cluster-admin privileges to use the aggregationRule"
                ) from None

    async def _has_permission(self, request: AdmissionRequest, verb: str, plural: str, name: str) -> bool:
        return await self._is_authorized(
            AuthorizationAttributes(request.user, verb, "", GROUP, ALL, plural, namespace=request.namespace, name=name)
        )

    def _confirm_no_escalation(
        self, request: AdmissionRequest, granted: list[AccessRule] | tuple[AccessRule, ...]
    ) -> None:
        if self._index.on_escalation_check is not None:
            self._index.on_escalation_check(request.user, request.namespace, granted)
        held, resolution_errors = self._index.rules_for(request.user, request.namespace)
        missing_rules = uncovered_rules(held, granted)
        if not missing_rules:
            return
        text = "\n".join(sorted({str(rule) for rule in missing_rules}))
        subject = f"user {quote(request.user.name)} (groups={quoted_list(request.user.groups)})"
        message = f"{subject} is attempting to grant RBAC permissions not currently held:\n{text}"
        if resolution_errors:
            message += f"; resolution errors: {aggregate(resolution_errors)}"
        raise admission_denied(request, message)


def only_gc_fields_changed(new: Obj, old: Obj) -> bool:
    """Whether only fields differ that the garbage collector changes before it deletes an object."""

    def without_gc_fields(obj: Obj) -> Obj:
        metadata = {key: value for key, value in obj["metadata"].items() if key not in _GC_FIELDS}
        return {**obj, "metadata": metadata}

    return without_gc_fields(new) == without_gc_fields(old)
