"""Denials that precede all authorizers, and that no role overrides. They are additions to upstream."""

from apiserver.authn.revocation import Revocations
from apiserver.interfaces import AuthorizationAttributes, InternalObjectClient
from apiserver.storage.watch_cache import DELETED, WatchCacheEvent
from kinds.resources import require

_AGENT_PREFIX, _AGENTS = "system:node-agent:", "system:node-agents"


class CredentialGuard:
    def __init__(self, revocations: Revocations, objects: InternalObjectClient) -> None:
        self._revocations = revocations
        self._objects = objects
        self._nodes = require("v1", "nodes")

    def on_node(self, change: WatchCacheEvent) -> None:
        """Handles a Node change: on deletion, terminates the watches of that node's agents, so that they receive no new
        keys.
        """
        if change.type == DELETED:
            agent = _AGENT_PREFIX + change.entry.key
            self._revocations.terminate(lambda user: user.name == agent)

    def denial(self, attributes: AuthorizationAttributes) -> str:
        """Returns the reason to deny a request before authorization, such as a revoked credential, or "" if there is
        none.
        """
        user = attributes.user
        revoked = self._revocations.current
        # Kubelets and extension servers verify certificates themselves, and then send a SubjectAccessReview.
        if revoked.entries and revoked.revokes(user):
            return "the credential was revoked"
        # Agents read the TLS keys of all Ingresses, so each reader must be visible in `kubectl get nodes`.
        if attributes.resource == "secrets" and _AGENTS in user.groups:
            name = user.name.removeprefix(_AGENT_PREFIX)
            if self._objects.get(self._nodes, "", name) is None:
                return f"node {name} is not registered"
        return ""
