"""Password hashes, and the tokens that users get for their password."""

import base64
import hashlib
import hmac
from typing import Final

from component_base.clock import Clock
from component_base.rng import Rng
from etcd_raft.store.auth.accounts import AuthStore, Caller
from etcd_raft.store.rpc_errors import etcd_error

_COST: Final = 2**14
_BLOCKS: Final = 8
_MEMORY: Final = 64 * 1024 * 1024
TOKEN_SECONDS: Final = 300.0
_TOKEN_BITS: Final = 128


def hash_password(password: str, rng: Rng) -> str:
    """Hashes a password with scrypt. It deliberately takes tens of milliseconds, so call it on another thread."""
    salt = rng.getrandbits(128).to_bytes(16, "big")
    digest = hashlib.scrypt(password.encode(), salt=salt, n=_COST, r=_BLOCKS, p=1, maxmem=_MEMORY)
    return f"scrypt${base64.b64encode(salt).decode()}${base64.b64encode(digest).decode()}"


def verify_password(password: str, hashed: str) -> bool:
    """Returns whether a password matches a hash. It is as slow as `hash_password`."""
    kind, _, rest = hashed.partition("$")
    salt, _, digest = rest.partition("$")
    if kind != "scrypt":
        return False
    found = hashlib.scrypt(password.encode(), salt=base64.b64decode(salt), n=_COST, r=_BLOCKS, p=1, maxmem=_MEMORY)
    return hmac.compare_digest(found, base64.b64decode(digest))


class SimpleTokens:
    """The tokens that this member knows from the log. They expire when unused for a while, and with a restart."""

    #: They are distributed through the log, since the other members cannot verify them otherwise.
    is_logged = True

    def __init__(self, accounts: AuthStore, clock: Clock, rng: Rng, seconds: float = TOKEN_SECONDS) -> None:
        self._accounts = accounts
        self._clock = clock
        self._rng = rng
        self._seconds = seconds
        self._users: dict[str, tuple[str, float]] = {}
        accounts.on_assigned = self._assign
        accounts.on_revoked = self._revoke

    def issue(self, user: str, revision: int) -> str:
        """Returns a random token, which becomes valid when its Raft entry is applied."""
        return f"{self._rng.getrandbits(_TOKEN_BITS):032x}"

    def caller(self, token: str) -> Caller:
        found = self._users.get(token)
        now = self._clock.monotonic()
        if found is None or found[1] < now:
            self._users.pop(token, None)
            raise etcd_error("invalid auth token")
        self._users[token] = (found[0], now + self._seconds)
        return Caller(found[0], self._accounts.revision)

    def _assign(self, user: str, token: str) -> None:
        now = self._clock.monotonic()
        for old in [old for old, (_, until) in self._users.items() if until < now]:
            del self._users[old]
        self._users[token] = (user, now + self._seconds)

    def _revoke(self, user: str) -> None:
        if user:
            self._users = {token: found for token, found in self._users.items() if found[0] != user}
        else:
            self._users.clear()
