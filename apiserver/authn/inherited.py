"""Authenticates the client certificates that a restored cluster has inherited from its original.

Those of users stay valid. Those of components do not, since their nodes may still belong to the original.
"""

from apimachinery.errors import StatusError
from apiserver.authn.certificates import X509Authenticator
from apiserver.authn.chain import parse_bearer_token
from apiserver.interfaces import Credentials, User
from contracts.incarnation import ADOPTION_MARKER, NOT_ADOPTED
from contracts.revocations import SUPER_ADMIN

_MESSAGE = (
    "this apiserver belongs to a copy of the cluster that was restored on another host, and has not adopted this node; "
    "to move a worker there with its volumes, run `skiff join --server URL` on it, without a token. For a "
    "control-plane node or an earlier version of skiff, use a token from `skiff token create --node-name NAME`"
)


class InheritedX509Authenticator(X509Authenticator):
    """Authenticates certificates signed by a CA in `--inherited-client-ca-file`."""

    async def authenticate(self, credentials: Credentials) -> User | None:
        """Returns the certificate's user. Raises StatusError 503 for a component, unless its node is being adopted."""
        user = await super().authenticate(credentials)
        if user is None or not (user.name.startswith("system:") or user.name == SUPER_ADMIN):
            return user
        # The token is part of the authentication cache's key, so the running kubelet does not share this result.
        token = parse_bearer_token(credentials.headers.get("authorization", ""))
        if user.name.startswith("system:node:") and token == ADOPTION_MARKER:
            return user
        # Unlike 401, this makes clients fail over to the original's other apiservers.
        raise StatusError(503, NOT_ADOPTED, _MESSAGE)
