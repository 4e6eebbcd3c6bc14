"""The authorizer chain of `--authorization-mode` or `--authorization-config`, which system:masters bypasses."""

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from apimachinery import Obj
from apimachinery.fields import aggregate
from apiserver.authz.node import NodeAuthorizer, NodeGraph, node_identity
from apiserver.authz.rbac import MASTERS, RbacAuthorizer, RbacIndex
from apiserver.authz.roles.cluster import bootstrap_role_rules
from apiserver.authz.webhook import WebhookAuthorizer
from apiserver.interfaces import (
    AccessDecision,
    AuthorizationAttributes,
    Authorizer,
    AuthorizerError,
    InternalObjectClient,
    User,
)
from apiserver.webhooks.kubeconfig_client import ReviewClient
from component_base.clock import Clock, SystemClock
from component_base.flags import FlagSet, FlagValues
from kinds.rbac.rules import AccessRule

if TYPE_CHECKING:
    from apiserver.authz.config_reloader import AuthorizationConfigReloader

MODES = ("Node", "RBAC", "Webhook", "AlwaysAllow", "AlwaysDeny")
VERSIONS = ("v1", "v1beta1")


def add_flags(flags: FlagSet) -> None:
    flags.strings("authorization-mode", ("Node", "RBAC"), f"ordered list of authorizers: {', '.join(MODES)}")
    flags.string("authorization-config", "", "AuthorizationConfiguration file; replaces other --authorization-* flags")
    flags.string("authorization-webhook-config-file", "", "kubeconfig of the authorization webhook")
    flags.string("authorization-webhook-version", "v1beta1", "SubjectAccessReview API version: v1 or v1beta1")
    flags.duration("authorization-webhook-cache-authorized-ttl", 300, "how long to cache 'authorized' responses")
    flags.duration("authorization-webhook-cache-unauthorized-ttl", 30, "how long to cache 'unauthorized' responses")


class UnionAuthorizer:
    """Calls authorizers in order until one allows or denies, collecting the others' reasons for the 403 message.

    Raises `AuthorizerError` if none decides and one has failed.
    """

    def __init__(self, authorizers: Sequence[Authorizer], rbac: RbacIndex | None = None) -> None:
        self.authorizers = tuple(authorizers)
        self.rbac = rbac
        self.config_reloader: AuthorizationConfigReloader | None = None
        #: Returns why a request is denied before any authorizer is called, or "".
        self.guard: Callable[[AuthorizationAttributes], str] | None = None
        #: Told whether each request is allowed; test clusters report RBAC usage with it.
        self.on_decision: Callable[[AuthorizationAttributes, bool], None] | None = None

    async def authorize(self, attributes: AuthorizationAttributes) -> tuple[AccessDecision, str]:
        if self.guard is not None and (denial := self.guard(attributes)):
            return AccessDecision.DENY, denial
        if MASTERS in attributes.user.groups:
            return AccessDecision.ALLOW, ""
        reasons = []
        failures = []
        for authorizer in self.authorizers:
            try:
                decision, reason = await authorizer.authorize(attributes)
            except AuthorizerError as error:
                if error.decision is AccessDecision.DENY:
                    raise
                failures.append(error.message)
                continue
            if decision is not AccessDecision.NO_OPINION:
                if self.on_decision is not None:
                    self.on_decision(attributes, decision is AccessDecision.ALLOW)
                return decision, reason
            if reason:
                reasons.append(reason)
        if failures:
            raise AuthorizerError(aggregate(failures), reason="\n".join(reasons))
        if self.on_decision is not None:
            self.on_decision(attributes, False)
        return AccessDecision.NO_OPINION, "\n".join(reasons)

    def rules_for(self, user: User, namespace: str) -> Obj:
        """The `status` of a SelfSubjectRulesReview; its `evaluationError` says why the rules may be incomplete."""
        evaluation_errors = []
        rules: list[AccessRule] = []
        if any(isinstance(authorizer, NodeAuthorizer) for authorizer in self.authorizers) and node_identity(user)[1]:
            evaluation_errors.append("node authorizer does not support user rule resolution")
        if any(isinstance(authorizer, WebhookAuthorizer) for authorizer in self.authorizers):
            evaluation_errors.append("webhook authorizer does not support user rule resolution")
        incomplete = bool(evaluation_errors)
        if any(
            isinstance(authorizer, ConstantAuthorizer) and authorizer.decision is AccessDecision.ALLOW
            for authorizer in self.authorizers
        ):
            rules += [AccessRule(("*",), ("*",), ("*",)), AccessRule(("*",), paths=("*",))]
        if self.rbac is not None and any(isinstance(authorizer, RbacAuthorizer) for authorizer in self.authorizers):
            rbac_rules, rbac_errors = self.rbac.rules_for(user, namespace)
            rules += rbac_rules
            evaluation_errors += rbac_errors
        resource_rules = [replace(rule, paths=()).to_policy_rule() for rule in rules if rule.resources]
        path_rules = [{"verbs": list(rule.verbs), "nonResourceURLs": list(rule.paths)} for rule in rules if rule.paths]
        status = {"resourceRules": resource_rules, "nonResourceRules": path_rules, "incomplete": incomplete}
        return {**status, "evaluationError": ", ".join(evaluation_errors)} if evaluation_errors else status


class ConstantAuthorizer:
    """The AlwaysAllow and AlwaysDeny modes: returns the same decision for every request."""

    def __init__(self, decision: AccessDecision) -> None:
        self.decision = decision

    async def authorize(self, attributes: AuthorizationAttributes) -> tuple[AccessDecision, str]:
        return self.decision, "" if self.decision is AccessDecision.ALLOW else "Everything is forbidden."


def build(values: FlagValues, objects: InternalObjectClient, clock: Clock | None = None) -> UnionAuthorizer:
    """Builds the authorizer chain. Raises OSError or ValueError for an unknown or repeated mode, or a bad file."""
    clock = clock or SystemClock()
    index = RbacIndex(objects)
    factories: dict[str, Callable[[], Authorizer]] = {
        "Node": lambda: NodeAuthorizer(NodeGraph(objects), bootstrap_role_rules("system:node")),
        "RBAC": lambda: RbacAuthorizer(index),
        "Webhook": lambda: _build_webhook(values, clock),
        "AlwaysAllow": lambda: ConstantAuthorizer(AccessDecision.ALLOW),
        "AlwaysDeny": lambda: ConstantAuthorizer(AccessDecision.DENY),
    }
    if values["authorization-config"]:
        return _build_from_config(
            values, index, {name: factory() for name, factory in factories.items() if name != "Webhook"}, clock
        )
    modes: tuple[str, ...] = values["authorization-mode"]
    unknown = [mode for mode in modes if mode not in MODES]
    if unknown:
        raise ValueError(f"--authorization-mode: {unknown[0]!r} is not one of {', '.join(MODES)}")
    if len(set(modes)) != len(modes) or not modes:
        raise ValueError("--authorization-mode: name each mode once, and at least one")
    return UnionAuthorizer([factories[mode]() for mode in modes], index if "RBAC" in modes else None)


def _build_from_config(
    values: FlagValues, index: RbacIndex, built_in: Mapping[str, Authorizer], clock: Clock
) -> UnionAuthorizer:
    from apiserver.authz.config_reloader import FLAG, AuthorizationConfigReloader  # lazy import: loads CEL

    if any(name.startswith("authorization-") and name != FLAG and values.is_set(name) for name in values):
        conflict = "--authorization-mode or --authorization-webhook-* flags are defined"
        raise ValueError(f"--{FLAG} can not be specified when {conflict}")
    union = UnionAuthorizer((), index)
    union.config_reloader = AuthorizationConfigReloader(values[FLAG], union, built_in, clock)
    return union


def _build_webhook(values: FlagValues, clock: Clock) -> WebhookAuthorizer:
    path = values["authorization-webhook-config-file"]
    version = values["authorization-webhook-version"]
    if not path:
        raise ValueError("--authorization-webhook-config-file is required in the mode Webhook")
    if version not in VERSIONS:
        raise ValueError(f"--authorization-webhook-version: {version!r} is not one of {', '.join(VERSIONS)}")
    ttls = (
        values["authorization-webhook-cache-authorized-ttl"],
        values["authorization-webhook-cache-unauthorized-ttl"],
    )
    return WebhookAuthorizer(ReviewClient(path, clock), version, clock, *ttls)
