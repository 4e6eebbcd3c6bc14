"""The authorizers of `--authorization-config`."""

from collections.abc import Mapping, Sequence

from apiserver.authz import configuration
from apiserver.authz.conditions import Conditions
from apiserver.authz.configuration import Webhook
from apiserver.authz.modes import UnionAuthorizer
from apiserver.authz.webhook import WebhookAuthorizer
from apiserver.config_reload import ReloadableFile
from apiserver.interfaces import AccessDecision, Authorizer
from apiserver.webhooks.kubeconfig_client import ReviewClient
from component_base.clock import Clock
from component_base.durations import parse_duration

FLAG = "authorization-config"


class ConfiguredAuthorizers:
    """Gives the file's authorizers to `target`, and replaces them when the file changes."""

    def __init__(self, path: str, target: UnionAuthorizer, built_in: Mapping[str, Authorizer], clock: Clock) -> None:
        """`built_in` has the authorizers without settings, by type. Raises OSError, or ValueError naming the flag."""
        self._target = target
        self._built_in = built_in
        self._clock = clock
        #: The previous authorizers. In-flight requests may still use them, so they are closed at the next reload.
        self._replaced: Sequence[Authorizer] = ()
        self._file = ReloadableFile(FLAG, path, "authorization", clock)
        target.members = self._file.first(self._made)

    def _made(self, content: bytes) -> tuple[Authorizer, ...]:
        """Builds the authorizers from the file's content. Raises ValueError."""
        found = configuration.parse(content).authorizers
        return tuple(_webhook(one.webhook, self._clock) if one.webhook else self._built_in[one.type] for one in found)

    async def run(self) -> None:
        """Reloads `--authorization-config` whenever it changes. Runs forever."""
        await self._file.run(self.use)

    async def use(self, content: bytes) -> None:
        """Replaces the authorizers. Raises ValueError for an invalid file, and keeps the earlier ones."""
        members = self._made(content)
        unused, self._replaced, self._target.members = self._replaced, self._target.members, members
        for one in unused:
            if isinstance(one, WebhookAuthorizer):
                await one.client.close()


def _webhook(chosen: Webhook, clock: Clock) -> WebhookAuthorizer:
    client = ReviewClient(chosen.connectionInfo.kubeConfigFile, clock, parse_duration(chosen.timeout))
    texts = [one.expression for one in chosen.matchConditions]
    return WebhookAuthorizer(
        client,
        chosen.subjectAccessReviewVersion,
        clock,
        parse_duration(chosen.authorizedTTL) if chosen.cacheAuthorizedRequests else 0.0,
        parse_duration(chosen.unauthorizedTTL) if chosen.cacheUnauthorizedRequests else 0.0,
        AccessDecision.DENY if chosen.failurePolicy == "Deny" else AccessDecision.NO_OPINION,
        Conditions(texts) if texts else None,
    )
