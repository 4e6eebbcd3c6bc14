"""Handlers of the four access reviews, which use the same authorizer as requests, TokenReview and SelfSubjectReview."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from apimachinery import Obj, errors, selectors, timestamps
from apimachinery.fields import SPEC, FieldError, Path, aggregate, invalid, required
from apiserver.authn.chain import InvalidTokenError, TokenAuthenticator
from apiserver.authz.modes import UnionAuthorizer
from apiserver.interfaces import (
    RESOURCE_FIELDS,
    AccessDecision,
    AuthorizationAttributes,
    AuthorizerError,
    SubresourceRequest,
    User,
)
from component_base.clock import Clock
from kinds.parts.metadata import validate_selector_requirement

GROUP = "authorization.k8s.io"
ALL_VERSIONS = "*"
LOCAL, SELF = "LocalSubjectAccessReview", "SelfSubjectAccessReview"


async def access_review(authorizer: UnionAuthorizer, kind: str, call: SubresourceRequest, body: Obj) -> Obj:
    """Handles a SubjectAccessReview, a SelfSubjectAccessReview (`kubectl auth can-i`) or a LocalSubjectAccessReview.

    The last is limited to the request's namespace.
    """
    spec = body.get("spec") or {}
    metadata = dict(body.get("metadata") or {})
    field_errors = [*validate_access_review_spec(spec)]
    if kind != SELF and not spec.get("user") and not spec.get("groups"):
        field_errors.append(invalid(SPEC.child("user"), "", "at least one of user or group must be specified"))
    if kind == LOCAL:
        field_errors += _check_local(spec, metadata, call.namespace)
    elif _has_metadata(metadata):
        field_errors.append(invalid(Path("metadata"), metadata, "must be empty"))
    if field_errors:
        raise errors.invalid(GROUP, "", "", field_errors)
    user = call.user
    if kind != SELF:
        extra = {key: tuple(values or ()) for key, values in (spec.get("extra") or {}).items()}
        user = User(spec.get("user") or "", tuple(spec.get("groups") or ()), spec.get("uid") or "", extra)
    return await evaluate_review(authorizer, kind, body, review_attributes(user, spec))


def _check_local(spec: Mapping[str, Any], metadata: Obj, namespace: str) -> Iterator[FieldError]:
    review_namespace = metadata.pop("namespace", "") or namespace
    if _has_metadata(metadata):
        yield invalid(Path("metadata"), metadata, "must be empty except for namespace")
    resource = spec.get("resourceAttributes")
    if resource is not None and (resource.get("namespace") or "") != review_namespace:
        path = Path("spec.resourceAttributes.namespace")
        yield invalid(path, resource.get("namespace") or "", "must match metadata.namespace")
    if spec.get("nonResourceAttributes") is not None:
        path = Path("spec.nonResourceAttributes")
        yield invalid(path, spec["nonResourceAttributes"], "disallowed on this kind of request")


async def self_subject_rules_review(authorizer: UnionAuthorizer, call: SubresourceRequest, body: Obj) -> Obj:
    """Handles a SelfSubjectRulesReview: the user's permissions in a namespace (`kubectl auth can-i --list`)."""
    namespace = (body.get("spec") or {}).get("namespace") or ""
    if not namespace:
        raise errors.bad_request("no namespace on request")
    status = authorizer.rules_for(call.user, namespace)
    return _review_response("SelfSubjectRulesReview", GROUP, body, metadata={}, spec={}, status=status)


def validate_access_review_spec(spec: Mapping[str, Any]) -> Iterator[FieldError]:
    resource = spec.get("resourceAttributes")
    path = spec.get("nonResourceAttributes")
    if resource is not None and path is not None:
        detail = "cannot be specified in combination with resourceAttributes"
        yield invalid(SPEC.child("nonResourceAttributes"), path, detail)
    if resource is None and path is None:
        detail = "exactly one of nonResourceAttributes or resourceAttributes must be specified"
        yield invalid(SPEC.child("resourceAttributes"), None, detail)
    for key in ("fieldSelector", "labelSelector"):
        selector = (resource or {}).get(key)
        if selector is None:
            continue
        selector_path = SPEC.child("resourceAttributes", key)
        raw = selector.get("rawSelector")
        requirements = selector.get("requirements")
        if raw and requirements:
            detail = "may not specified at the same time as requirements"
            yield invalid(selector_path.child("rawSelector"), raw, detail)
        if not raw and not requirements:
            detail = f"when {selector_path} is specified, requirements or rawSelector is required"
            yield required(selector_path.child("requirements"), detail)
        for index, requirement in enumerate(requirements or ()):
            yield from _validate_requirement(key, requirement, selector_path.child("requirements").index(index))


def _validate_requirement(selector: str, requirement: Mapping[str, Any], path: Path) -> list[FieldError]:
    """Validates a requirement like other selectors, except that a field's name may be any text."""
    if selector == "labelSelector":
        return [*validate_selector_requirement(dict(requirement), path, any_operator=True)]
    field_errors = [] if requirement.get("key") else [required(path.child("key"), "must be specified")]
    return [*field_errors, *validate_selector_requirement({**requirement, "key": "any"}, path, True, any_operator=True)]


def review_attributes(user: User, spec: Mapping[str, Any]) -> AuthorizationAttributes:
    path = spec.get("nonResourceAttributes")
    if path is not None:
        return AuthorizationAttributes(user, path.get("verb") or "", path=path.get("path") or "")
    attributes = spec["resourceAttributes"]
    given_fields = {field: attributes[field] for field in RESOURCE_FIELDS if attributes.get(field)}
    return AuthorizationAttributes(
        user,
        **{"verb": "", "version": ALL_VERSIONS, **given_fields},
        field_selector=_field_selector(attributes.get("fieldSelector") or {}),
        label_selector=_label_selector(attributes.get("labelSelector") or {}),
    )


async def evaluate_review(
    authorizer: UnionAuthorizer, kind: str, body: Obj, attributes: AuthorizationAttributes
) -> Obj:
    failure = ""
    try:
        decision, reason = await authorizer.authorize(attributes)
    except AuthorizerError as error:
        decision = error.decision
        reason = error.reason
        failure = error.message
    optional = {"denied": decision is AccessDecision.DENY, "reason": reason, "evaluationError": failure}
    status = {"allowed": decision is AccessDecision.ALLOW, **{key: value for key, value in optional.items() if value}}
    return _review_response(kind, GROUP, body, spec=body.get("spec") or {}, status=status)


def _field_selector(selector: Mapping[str, Any]) -> str:
    """The selector as one text. Requirements that have no text form are left out, which makes the authorization check
    broader.
    """
    operators = {"In": "=", "NotIn": "!="}
    usable = tuple(
        selectors.FieldRequirement(requirement["key"], operators[requirement["operator"]], requirement["values"][0])
        for requirement in selector.get("requirements") or ()
        if requirement.get("operator") in operators
        and len(requirement.get("values") or ()) == 1
        and set(requirement["key"]).isdisjoint("\\,=!")
    )
    return selector.get("rawSelector") or str(selectors.FieldSelector(usable))


def _label_selector(selector: Mapping[str, Any]) -> str:
    usable = [
        requirement
        for requirement in selector.get("requirements") or ()
        if requirement.get("operator") in selectors.EXPRESSION_OPERATORS
    ]
    return selector.get("rawSelector") or str(selectors.from_label_selector({"matchExpressions": usable}))


def _review_response(kind: str, group: str, body: Obj, **parts: Obj) -> Obj:
    """Builds a review response. `parts` are its top-level fields and may override the metadata."""
    api_version = body.get("apiVersion") or f"{group}/v1"
    metadata = dict(body.get("metadata") or {})
    return {"kind": kind, "apiVersion": api_version, "metadata": metadata, **parts}


def _has_metadata(metadata: Mapping[str, Any]) -> bool:
    return any(value for key, value in metadata.items() if key not in ("creationTimestamp", "managedFields"))


AUTHENTICATION = "authentication.k8s.io"


async def token_review(
    tokens: TokenAuthenticator, audiences: Sequence[str], call: SubresourceRequest, body: Obj
) -> Obj:
    spec = dict(body.get("spec") or {})
    token = spec.get("token") or ""
    if not token:
        raise errors.bad_request("token is required for TokenReview in authentication")
    audiences = tuple(spec.get("audiences") or audiences)
    # As in upstream, the status that the client sent stays if the token names no user.
    status: dict[str, Any] = {"user": {}, **(body.get("status") or {})}
    status.pop("authenticated", None)
    try:
        identity = await tokens.authenticate_token(token, audiences)
    except InvalidTokenError as error:
        # Upstream compares with a token of its own before it tries the others.
        status["error"] = aggregate(("invalid bearer token", *error.reasons))
    else:
        if identity is None:
            status["error"] = "invalid bearer token"
        else:
            status |= {
                "authenticated": True,
                "user": identity.user.to_user_info(),
                "audiences": list(identity.audiences),
            }
            if not identity.audiences:
                del status["audiences"]
    return _review_response("TokenReview", AUTHENTICATION, body, spec=spec, status=status)


async def self_subject_review(clock: Clock, call: SubresourceRequest, body: Obj) -> Obj:
    metadata = {"creationTimestamp": timestamps.format(clock.now())}
    return _review_response(
        "SelfSubjectReview", AUTHENTICATION, body, metadata=metadata, status={"userInfo": call.user.to_user_info()}
    )
