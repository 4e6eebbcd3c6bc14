"""The authorizers of `--authorization-config`."""

from collections.abc import Mapping, Sequence

from apiserver.authz import configuration
from apiserver.authz.configuration import Webhook
from apiserver.authz.match_conditions import WebhookMatchConditions
from apiserver.authz.modes import UnionAuthorizer
from apiserver.authz.webhook import WebhookAuthorizer
from apiserver.config_reload import ReloadableFile
from apiserver.interfaces import AccessDecision, Authorizer
from apiserver.webhooks.kubeconfig_client import ReviewClient
from component_base.clock import Clock
from component_base.durations import parse_duration

FLAG = "authorization-config"


class AuthorizationConfigReloader:
    """Loads the authorizer chain from the `--authorization-config` file, and replaces it whenever that file changes."""

    def __init__(self, path: str, target: UnionAuthorizer, built_in: Mapping[str, Authorizer], clock: Clock) -> None:
        """Loads the AuthorizationConfiguration at `path` into `target`. Raises OSError, or ValueError naming the flag.

        `built_in` maps authorizer types that have no settings to their instances.
        """
        self._target = target
        self._built_in = built_in
        self._clock = clock
        #: The previous authorizers. In-flight requests may still use them, so they are closed at the next reload.
        self._replaced: Sequence[Authorizer] = ()
        self._file = ReloadableFile(FLAG, path, "authorization", clock)
        target.authorizers = self._file.load_initial(self._build_authorizers)

    def _build_authorizers(self, content: bytes) -> tuple[Authorizer, ...]:
        """Builds the authorizers from the file's content. Raises ValueError."""
        entries = configuration.parse(content).authorizers
        return tuple(
            _build_webhook(entry.webhook, self._clock) if entry.webhook else self._built_in[entry.type]
            for entry in entries
        )

    async def run(self) -> None:
        """Reloads `--authorization-config` whenever it changes. Runs forever."""
        await self._file.run(self.reload)

    async def reload(self, content: bytes) -> None:
        """Replaces the authorizer chain with that of the AuthorizationConfiguration in `content`.

        If it is invalid, raises ValueError and keeps the current chain.
        """
        authorizers = self._build_authorizers(content)
        unused = self._replaced
        self._replaced = self._target.authorizers
        self._target.authorizers = authorizers
        for authorizer in unused:
            if isinstance(authorizer, WebhookAuthorizer):
                await authorizer.client.close()


def _build_webhook(config: Webhook, clock: Clock) -> WebhookAuthorizer:
    client = ReviewClient(config.connectionInfo.kubeConfigFile, clock, parse_duration(config.timeout))
    expressions = [entry.expression for entry in config.matchConditions]
    return WebhookAuthorizer(
        client,
        config.subjectAccessReviewVersion,
        clock,
        parse_duration(config.authorizedTTL) if config.cacheAuthorizedRequests else 0.0,
        parse_duration(config.unauthorizedTTL) if config.cacheUnauthorizedRequests else 0.0,
        AccessDecision.DENY if config.failurePolicy == "Deny" else AccessDecision.NO_OPINION,
        WebhookMatchConditions(expressions) if expressions else None,
    )
