"""Password hashes, and the tokens that users get for their password."""

import base64
import hashlib
import hmac
from typing import Final

from component_base.clock import Clock
from component_base.rng import Rng
from etcd_raft.store.auth.accounts import AuthStore, Caller
from etcd_raft.store.rpc_errors import etcd_error

_SCRYPT_COST: Final = 2**14
_SCRYPT_BLOCK_SIZE: Final = 8
_SCRYPT_MAX_MEMORY: Final = 64 * 1024 * 1024
TOKEN_SECONDS: Final = 300.0
_TOKEN_BITS: Final = 128


def hash_password(password: str, rng: Rng) -> str:
    """Hashes a password with scrypt. It deliberately takes tens of milliseconds, so call it on another thread."""
    salt = rng.getrandbits(128).to_bytes(16, "big")
    digest = hashlib.scrypt(
        password.encode(), salt=salt, n=_SCRYPT_COST, r=_SCRYPT_BLOCK_SIZE, p=1, maxmem=_SCRYPT_MAX_MEMORY
    )
    return f"scrypt${base64.b64encode(salt).decode()}${base64.b64encode(digest).decode()}"


def verify_password(password: str, hashed: str) -> bool:
    """Returns whether a password matches a hash. It is as slow as `hash_password`."""
    scheme, _, rest = hashed.partition("$")
    salt, _, digest = rest.partition("$")
    if scheme != "scrypt":
        return False
    actual = hashlib.scrypt(
        password.encode(),
        salt=base64.b64decode(salt),
        n=_SCRYPT_COST,
        r=_SCRYPT_BLOCK_SIZE,
        p=1,
        maxmem=_SCRYPT_MAX_MEMORY,
    )
    return hmac.compare_digest(actual, base64.b64decode(digest))


class SimpleTokens:
    """The store of etcd's "simple" auth tokens, which members learn through the Raft log.

    Tokens expire after a period of disuse, and on restart.
    """

    #: They are distributed through the log, since the other members cannot verify them otherwise.
    is_replicated = True

    def __init__(self, accounts: AuthStore, clock: Clock, rng: Rng, ttl: float = TOKEN_SECONDS) -> None:
        self._accounts = accounts
        self._clock = clock
        self._rng = rng
        self._ttl = ttl
        self._users: dict[str, tuple[str, float]] = {}
        accounts.on_assigned = self._assign
        accounts.on_revoked = self._revoke

    def issue(self, user: str, revision: int) -> str:
        """Returns a random token, which becomes valid when its Raft entry is applied."""
        return f"{self._rng.getrandbits(_TOKEN_BITS):032x}"

    def caller(self, token: str) -> Caller:
        entry = self._users.get(token)
        now = self._clock.monotonic()
        if entry is None or entry[1] < now:
            self._users.pop(token, None)
            raise etcd_error("invalid auth token")
        self._users[token] = (entry[0], now + self._ttl)
        return Caller(entry[0], self._accounts.revision)

    def _assign(self, user: str, token: str) -> None:
        now = self._clock.monotonic()
        for old in [old for old, (_, expires_at) in self._users.items() if expires_at < now]:
            del self._users[old]
        self._users[token] = (user, now + self._ttl)

    def _revoke(self, user: str) -> None:
        if user:
            self._users = {token: entry for token, entry in self._users.items() if entry[0] != user}
        else:
            self._users.clear()
