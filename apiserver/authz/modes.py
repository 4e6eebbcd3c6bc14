"""The authorizer chain of `--authorization-mode` or `--authorization-config`, which system:masters bypasses."""

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from apimachinery import Obj
from apimachinery.fields import aggregate
from apiserver.authz.node import NodeAuthorizer, NodeGraph, node_of
from apiserver.authz.rbac import MASTERS, RbacAuthorizer, RbacIndex
from apiserver.authz.roles.cluster import rules_of
from apiserver.authz.webhook import WebhookAuthorizer
from apiserver.interfaces import AccessDecision, Attributes, Authorizer, AuthorizerError, Objects, User
from apiserver.webhooks.kubeconfig_client import ReviewClient
from component_base.clock import Clock, SystemClock
from component_base.flags import FlagSet, Values
from kinds.rbac.rules import AccessRule

if TYPE_CHECKING:
    from apiserver.authz.config_reloader import ConfiguredAuthorizers

MODES = ("Node", "RBAC", "Webhook", "AlwaysAllow", "AlwaysDeny")
VERSIONS = ("v1", "v1beta1")


def declare(flags: FlagSet) -> None:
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

    def __init__(self, members: Sequence[Authorizer], rbac: RbacIndex | None = None) -> None:
        self.members = tuple(members)
        self.rbac = rbac
        self.configured: ConfiguredAuthorizers | None = None
        #: Returns why a request is denied before any authorizer is called, or "".
        self.guard: Callable[[Attributes], str] | None = None

    async def authorize(self, attributes: Attributes) -> tuple[AccessDecision, str]:
        if self.guard is not None and (denial := self.guard(attributes)):
            return AccessDecision.DENY, denial
        if MASTERS in attributes.user.groups:
            return AccessDecision.ALLOW, ""
        reasons, failures = [], []
        for member in self.members:
            try:
                verdict, reason = await member.authorize(attributes)
            except AuthorizerError as failed:
                if failed.verdict is AccessDecision.DENY:
                    raise
                failures.append(failed.message)
                continue
            if verdict is not AccessDecision.NO_OPINION:
                return verdict, reason
            if reason:
                reasons.append(reason)
        if failures:
            raise AuthorizerError(aggregate(failures), reason="\n".join(reasons))
        return AccessDecision.NO_OPINION, "\n".join(reasons)

    def rules_for(self, user: User, namespace: str) -> Obj:
        """The `status` of a SelfSubjectRulesReview; its `evaluationError` says why the rules may be incomplete."""
        problems = []
        held: list[AccessRule] = []
        if any(isinstance(member, NodeAuthorizer) for member in self.members) and node_of(user)[1]:
            problems.append("node authorizer does not support user rule resolution")
        if any(isinstance(member, WebhookAuthorizer) for member in self.members):
            problems.append("webhook authorizer does not support user rule resolution")
        incomplete = bool(problems)
        if any(
            isinstance(member, ConstantAuthorizer) and member.verdict is AccessDecision.ALLOW for member in self.members
        ):
            held += [AccessRule(("*",), ("*",), ("*",)), AccessRule(("*",), paths=("*",))]
        if self.rbac is not None and any(isinstance(member, RbacAuthorizer) for member in self.members):
            found, more = self.rbac.rules_for(user, namespace)
            held += found
            problems += more
        resource_rules = [replace(rule, paths=()).as_object() for rule in held if rule.resources]
        path_rules = [{"verbs": list(rule.verbs), "nonResourceURLs": list(rule.paths)} for rule in held if rule.paths]
        status = {"resourceRules": resource_rules, "nonResourceRules": path_rules, "incomplete": incomplete}
        return {**status, "evaluationError": ", ".join(problems)} if problems else status


class ConstantAuthorizer:
    """The AlwaysAllow and AlwaysDeny modes: returns the same decision for every request."""

    def __init__(self, verdict: AccessDecision) -> None:
        self.verdict = verdict

    async def authorize(self, attributes: Attributes) -> tuple[AccessDecision, str]:
        return self.verdict, "" if self.verdict is AccessDecision.ALLOW else "Everything is forbidden."


def build(values: Values, objects: Objects, clock: Clock | None = None) -> UnionAuthorizer:
    """Builds the authorizer chain. Raises OSError or ValueError for an unknown or repeated mode, or a bad file."""
    clock, index = clock or SystemClock(), RbacIndex(objects)
    makers: dict[str, Callable[[], Authorizer]] = {
        "Node": lambda: NodeAuthorizer(NodeGraph(objects), rules_of("system:node")),
        "RBAC": lambda: RbacAuthorizer(index),
        "Webhook": lambda: _webhook(values, clock),
        "AlwaysAllow": lambda: ConstantAuthorizer(AccessDecision.ALLOW),
        "AlwaysDeny": lambda: ConstantAuthorizer(AccessDecision.DENY),
    }
    if values["authorization-config"]:
        return _configured(values, index, {name: make() for name, make in makers.items() if name != "Webhook"}, clock)
    modes: tuple[str, ...] = values["authorization-mode"]
    unknown = [mode for mode in modes if mode not in MODES]
    if unknown:
        raise ValueError(f"--authorization-mode: {unknown[0]!r} is not one of {', '.join(MODES)}")
    if len(set(modes)) != len(modes) or not modes:
        raise ValueError("--authorization-mode: name each mode once, and at least one")
    return UnionAuthorizer([makers[mode]() for mode in modes], index if "RBAC" in modes else None)


def _configured(values: Values, index: RbacIndex, built_in: Mapping[str, Authorizer], clock: Clock) -> UnionAuthorizer:
    from apiserver.authz.config_reloader import FLAG, ConfiguredAuthorizers  # lazy import: loads CEL

    if any(name.startswith("authorization-") and name != FLAG and values.given(name) for name in values):
        both = "--authorization-mode or --authorization-webhook-* flags are defined"
        raise ValueError(f"--{FLAG} can not be specified when {both}")
    found = UnionAuthorizer((), index)
    found.configured = ConfiguredAuthorizers(values[FLAG], found, built_in, clock)
    return found


def _webhook(values: Values, clock: Clock) -> WebhookAuthorizer:
    path, version = values["authorization-webhook-config-file"], values["authorization-webhook-version"]
    if not path:
        raise ValueError("--authorization-webhook-config-file is required in the mode Webhook")
    if version not in VERSIONS:
        raise ValueError(f"--authorization-webhook-version: {version!r} is not one of {', '.join(VERSIONS)}")
    seconds = (
        values["authorization-webhook-cache-authorized-ttl"],
        values["authorization-webhook-cache-unauthorized-ttl"],
    )
    return WebhookAuthorizer(ReviewClient(path, clock), version, clock, *seconds)
