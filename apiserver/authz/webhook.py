"""The webhook authorizer, which sends a SubjectAccessReview to an external server."""

import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING

from msgspec import Struct

from apimachinery import Obj, selectors
from apiserver.interfaces import RESOURCE_FIELDS, AccessDecision, AuthorizationAttributes, AuthorizerError
from apiserver.webhooks.client import WebhookError
from apiserver.webhooks.kubeconfig_client import ReviewClient
from component_base.clock import Clock
from component_base.ttl_cache import TtlCache

if TYPE_CHECKING:
    from apiserver.authz.match_conditions import WebhookMatchConditions

log = logging.getLogger(__name__)

_OPERATORS = {"in": "In", "=": "In", "==": "In", "notin": "NotIn", "!=": "NotIn", "exists": "Exists"}
_OPERATORS["!"] = "DoesNotExist"


class AccessReviewStatus(Struct):
    allowed: bool = False
    denied: bool = False
    reason: str = ""


@dataclass(eq=False)
class WebhookAuthorizer:
    """Authorizes through a webhook, caching approvals for `authorized_ttl` and the rest for `unauthorized_ttl`.

    `on_error` is the decision if the webhook fails. With `conditions`, it is called only for matching requests.
    """

    client: ReviewClient
    version: str
    clock: Clock
    authorized_ttl: float
    unauthorized_ttl: float
    on_error: AccessDecision = AccessDecision.NO_OPINION
    conditions: "WebhookMatchConditions | None" = None

    def __post_init__(self) -> None:
        self._cache: TtlCache[AccessReviewStatus] = TtlCache(self.clock)

    async def authorize(self, attributes: AuthorizationAttributes) -> tuple[AccessDecision, str]:
        """Returns the webhook's decision and reason. Raises `AuthorizerError` if the webhook or a
        condition fails.
        """
        spec = access_review_spec(attributes)
        if self.conditions is not None:
            try:
                if not self.conditions.match(spec):
                    return AccessDecision.NO_OPINION, ""
            except ValueError as error:
                raise AuthorizerError(str(error), self.on_error) from None
        if self.version == "v1beta1" and "groups" in spec:
            spec["group"] = spec.pop("groups")
        status = self._cache.get(spec)
        if status is None:
            body = {"apiVersion": f"authorization.k8s.io/{self.version}", "kind": "SubjectAccessReview", "spec": spec}
            try:
                status = await self.client.send_review(body, AccessReviewStatus)
            except WebhookError as error:
                log.warning("authorization webhook request failed: %s", error)
                raise AuthorizerError(str(error), self.on_error) from None
            self._cache.put(spec, status, self.authorized_ttl if status.allowed else self.unauthorized_ttl)
        if status.denied:
            if status.allowed:
                message = "webhook subject access review returned both allow and deny response"
                raise AuthorizerError(message, AccessDecision.DENY, status.reason)
            return AccessDecision.DENY, status.reason
        return (AccessDecision.ALLOW if status.allowed else AccessDecision.NO_OPINION), status.reason


def access_review_spec(attributes: AuthorizationAttributes) -> Obj:
    """The `spec` of a SubjectAccessReview in version v1."""
    user = attributes.user
    extra = {key: list(values) for key, values in user.extra.items()}
    optional = {"groups": list(user.groups), "uid": user.uid, "extra": extra}
    spec = {"user": user.name, **{key: value for key, value in optional.items() if value}}
    if attributes.is_path:
        return {**spec, "nonResourceAttributes": {"path": attributes.path, "verb": attributes.verb}}
    resource_attributes: Obj = {field: value for field in RESOURCE_FIELDS if (value := getattr(attributes, field))}
    if fields := _field_requirements(attributes.field_selector):
        resource_attributes["fieldSelector"] = {"requirements": fields}
    if labels := _label_requirements(attributes.label_selector):
        resource_attributes["labelSelector"] = {"requirements": labels}
    return {**spec, "resourceAttributes": resource_attributes}


def _field_requirements(text: str) -> list[Obj]:
    """Converts a field selector to requirements. An invalid one is omitted, which broadens the check."""
    try:
        parsed = selectors.parse_fields(text).requirements
    except ValueError:
        return []
    return [{"key": term.field, "operator": _OPERATORS[term.operator], "values": [term.value]} for term in parsed]


def _label_requirements(text: str) -> list[Obj]:
    """Converts a label selector to requirements, omitting numeric comparisons, which the API cannot express."""
    try:
        parsed = selectors.parse_labels(text).requirements
    except ValueError:
        return []
    requirements: list[Obj] = []
    for term in parsed:
        if operator := _OPERATORS.get(term.operator):
            requirements.append(
                {"key": term.key, "operator": operator, **({"values": list(term.values)} if term.values else {})}
            )
    return requirements
