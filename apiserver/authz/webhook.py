"""The webhook authorizer, which sends a SubjectAccessReview to an external server."""

import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING

from msgspec import Struct

from apimachinery import Obj, selectors
from apiserver.interfaces import RESOURCE_FIELDS, AccessDecision, Attributes, AuthorizerError
from apiserver.webhooks.client import WebhookError
from apiserver.webhooks.kubeconfig_client import ReviewClient
from component_base.clock import Clock
from component_base.ttl_cache import TtlCache

if TYPE_CHECKING:
    from apiserver.authz.conditions import Conditions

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
    allowed_seconds: float
    refused_seconds: float
    on_error: AccessDecision = AccessDecision.NO_OPINION
    conditions: "Conditions | None" = None

    def __post_init__(self) -> None:
        self._known: TtlCache[AccessReviewStatus] = TtlCache(self.clock)

    async def authorize(self, attributes: Attributes) -> tuple[AccessDecision, str]:
        """Returns the webhook's decision and reason. Raises `AuthorizerError` if the webhook or a
        condition fails.
        """
        spec = spec_of(attributes)
        if self.conditions is not None:
            try:
                if not self.conditions.match(spec):
                    return AccessDecision.NO_OPINION, ""
            except ValueError as error:
                raise AuthorizerError(str(error), self.on_error) from None
        if self.version == "v1beta1" and "groups" in spec:
            spec["group"] = spec.pop("groups")
        status = self._known.get(spec)
        if status is None:
            body = {"apiVersion": f"authorization.k8s.io/{self.version}", "kind": "SubjectAccessReview", "spec": spec}
            try:
                status = await self.client.ask(body, AccessReviewStatus)
            except WebhookError as error:
                log.warning("authorization webhook request failed: %s", error)
                raise AuthorizerError(str(error), self.on_error) from None
            self._known.put(spec, status, self.allowed_seconds if status.allowed else self.refused_seconds)
        if status.denied:
            if status.allowed:
                both = "webhook subject access review returned both allow and deny response"
                raise AuthorizerError(both, AccessDecision.DENY, status.reason)
            return AccessDecision.DENY, status.reason
        return (AccessDecision.ALLOW if status.allowed else AccessDecision.NO_OPINION), status.reason


def spec_of(attributes: Attributes) -> Obj:
    """The `spec` of a SubjectAccessReview in version v1."""
    user = attributes.user
    extra = {key: list(values) for key, values in user.extra.items()}
    more = {"groups": list(user.groups), "uid": user.uid, "extra": extra}
    spec = {"user": user.name, **{key: value for key, value in more.items() if value}}
    if attributes.is_path:
        return {**spec, "nonResourceAttributes": {"path": attributes.path, "verb": attributes.verb}}
    found: Obj = {field: value for field in RESOURCE_FIELDS if (value := getattr(attributes, field))}
    if fields := _fields(attributes.field_selector):
        found["fieldSelector"] = {"requirements": fields}
    if labels := _labels(attributes.label_selector):
        found["labelSelector"] = {"requirements": labels}
    return {**spec, "resourceAttributes": found}


def _fields(text: str) -> list[Obj]:
    """Converts a field selector to requirements. An invalid one is omitted, which broadens the check."""
    try:
        parsed = selectors.parse_fields(text).requirements
    except ValueError:
        return []
    return [{"key": one.field, "operator": _OPERATORS[one.operator], "values": [one.value]} for one in parsed]


def _labels(text: str) -> list[Obj]:
    """Converts a label selector to requirements, omitting numeric comparisons, which the API cannot express."""
    try:
        parsed = selectors.parse_labels(text).requirements
    except ValueError:
        return []
    found: list[Obj] = []
    for one in parsed:
        if operator := _OPERATORS.get(one.operator):
            found.append({"key": one.key, "operator": operator, **({"values": list(one.values)} if one.values else {})})
    return found
