"""ServiceAccount tokens: checks the signature, and that the objects the token names still exist.

There are two forms: tokens of TokenRequest are bound to a pod, node or Secret and expire; tokens in Secrets of type
`kubernetes.io/service-account-token` are valid until the Secret is deleted.
"""

import base64
import hmac
import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import Any

from msgspec import Struct

from apimachinery import Obj, names, timestamps
from apiserver.authn.chain import InvalidTokenError, TokenIdentity
from apiserver.interfaces import InternalObjectClient, User
from component_base import jwt
from component_base.clock import Clock
from component_base.metric_types import Counter
from kinds.resources import require
from serving.client_certificates import CREDENTIAL_ID

log = logging.getLogger(__name__)

LEGACY_ISSUER = "kubernetes/serviceaccount"
PREFIX = "system:serviceaccount:"
ALL_SERVICE_ACCOUNTS_GROUP = "system:serviceaccounts"
LEEWAY = 60.0  # seconds by which clocks may differ, as in upstream
LAST_USED_LABEL = "kubernetes.io/legacy-token-last-used"
INVALID_SINCE_LABEL = "kubernetes.io/legacy-token-invalid-since"
_LEGACY_CLAIM_PREFIX = "kubernetes.io/serviceaccount/"
_stale = Counter("serviceaccount_stale_tokens_total", "Uses of stale projected ServiceAccount tokens")
_EXTRA = "authentication.kubernetes.io/"


def username(namespace: str, name: str) -> str:
    return f"{PREFIX}{namespace}:{name}"


def group_names(namespace: str) -> tuple[str, str]:
    return ALL_SERVICE_ACCOUNTS_GROUP, f"{ALL_SERVICE_ACCOUNTS_GROUP}:{namespace}"


def split_username(text: str) -> tuple[str, str] | None:
    """(namespace, name) of a ServiceAccount's user name, None for any other user."""
    parts = text.removeprefix(PREFIX).split(":") if text.startswith(PREFIX) else []
    if len(parts) != 2 or names.dns1123_label(parts[0]) or names.dns1123_subdomain(parts[1]):
        return None
    return parts[0], parts[1]


@dataclass(eq=False)
class ServiceAccountTokens:
    """Authenticates bound and legacy ServiceAccount tokens. Referenced objects missing from the cache are read from
    etcd.

    Without `lookup`, legacy tokens stay valid after their Secret is deleted.
    """

    public_keys: Sequence[jwt.VerificationKey]
    issuers: Sequence[str]
    #: The API audiences.
    audiences: Sequence[str]
    objects: InternalObjectClient
    clock: Clock
    lookup: bool
    #: The keys of the cluster of which this one is a restored copy. Its pods may still run, and must stay with it.
    inherited_keys: Sequence[jwt.VerificationKey] = ()

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenIdentity | None:
        parsed = jwt.parse(token)
        if parsed is None or parsed.claims.get("iss") not in (*self.issuers, LEGACY_ISSUER):
            return None
        if not jwt.is_signed_by_any(parsed, self.public_keys):
            if not jwt.is_signed_by_any(parsed, self.inherited_keys):
                raise InvalidTokenError("invalid signature")
            if isinstance(bound := parsed.claims.get("kubernetes.io"), dict) and bound.keys() & {"pod", "node"}:
                raise InvalidTokenError(
                    "the token belongs to a pod or node of the cluster that this one was restored from"
                )
        claims = parsed.claims
        token_audiences = claim_strings(claims.get("aud")) or tuple(self.audiences)
        requested = tuple(audiences) or tuple(self.audiences)
        shared = tuple(audience for audience in requested if audience in token_audiences)
        if not shared:
            raise InvalidTokenError(
                f"the token is for the audiences {', '.join(token_audiences)}, not for {', '.join(requested)}"
            )
        if claims["iss"] == LEGACY_ISSUER:
            user = await self._validate_legacy_token(token, claims)
        else:
            user = await self._validate_bound_token(claims)
        return TokenIdentity(user, shared)

    async def _validate_bound_token(self, claims: Mapping[str, Any]) -> User:
        """The user of a token from TokenRequest."""
        check_token_validity_period(claims, self.clock.now())
        private = claims.get("kubernetes.io")
        private = private if isinstance(private, dict) else {}
        namespace = str(private.get("namespace", ""))
        account = _reference(private.get("serviceaccount"))
        if account is None:
            raise InvalidTokenError("the token names no service account")
        await self._check_bound_object("serviceaccounts", namespace, account)
        extra: dict[str, tuple[str, ...]] = {}
        pod = _reference(private.get("pod"))
        node = _reference(private.get("node"))
        secret = _reference(private.get("secret"))
        if secret is not None:
            await self._check_bound_object("secrets", namespace, secret)
        if pod is not None:
            await self._check_bound_object("pods", namespace, pod)
            extra |= {f"{_EXTRA}pod-name": (pod.name,), f"{_EXTRA}pod-uid": (pod.uid,)}
        if node is not None:
            if pod is None:
                await self._check_bound_object("nodes", "", node)
            extra[f"{_EXTRA}node-name"] = (node.name,)
            if node.uid:
                extra[f"{_EXTRA}node-uid"] = (node.uid,)
        if claims.get("jti"):
            extra[CREDENTIAL_ID] = (f"JTI={claims['jti']}",)
        if (stale_seconds := self.clock.now() - (private.get("warnafter") or inf)) > 0:
            _stale.add()
            log.info("%s/%s uses a stale token, past its refresh time by %d s", namespace, account.name, stale_seconds)
        return User(username(namespace, account.name), group_names(namespace), account.uid, extra)

    async def _check_bound_object(self, plural: str, namespace: str, reference: "BoundObjectReference") -> None:
        """Rejects tokens whose account or bound object is gone, or has been replaced by another of its name."""
        info = require("v1", plural)
        obj = self.objects.get(info, namespace, reference.name)
        if obj is None or obj["metadata"].get("uid") != reference.uid:
            obj = await self.objects.get_latest(info, namespace, reference.name)  # a new pod's token must work at once
        deleted = obj["metadata"].get("deletionTimestamp") if obj is not None else None
        if (
            obj is None
            or obj["metadata"].get("uid") != reference.uid
            or (deleted is not None and timestamps.parse(deleted) < self.clock.now() - LEEWAY)
        ):
            raise InvalidTokenError(f"token invalidated: {plural} {reference.name} ({reference.uid}) was deleted")

    async def _validate_legacy_token(self, token: str, claims: Mapping[str, Any]) -> User:
        """The user of a token that is kept in a Secret."""
        subject = str(claims.get("sub") or "")
        namespace, secret_name, name, uid = (
            str(claims.get(_LEGACY_CLAIM_PREFIX + key) or "")
            for key in ("namespace", "secret.name", "service-account.name", "service-account.uid")
        )
        if split_username(subject) != (namespace, name) or not secret_name or not uid:
            raise InvalidTokenError("a claim is missing, or sub is not the account's name")
        if self.lookup:
            secret = await self._check_secret(namespace, secret_name, token)
            account = await self.objects.find(require("v1", "serviceaccounts"), namespace, name)
            if account is None:
                raise InvalidTokenError(f'serviceaccounts "{name}" not found')
            if "deletionTimestamp" in account["metadata"]:
                raise InvalidTokenError(f"ServiceAccount {namespace}/{name} has been deleted")
            actual = account["metadata"].get("uid", "")
            if actual != uid:
                raise InvalidTokenError(f"ServiceAccount UID ({actual}) does not match claim ({uid})")
            await self._update_last_used_label(secret)
            if (secret["metadata"].get("labels") or {}).get(INVALID_SINCE_LABEL):
                raise InvalidTokenError(
                    f"the token in secret {namespace}/{secret_name} has been marked invalid: request a new one, or "
                    f"remove the label {INVALID_SINCE_LABEL} from the secret to use it for now"
                )
        return User(subject, group_names(namespace), uid)

    async def _check_secret(self, namespace: str, name: str, token: str) -> Obj:
        secret = await self.objects.find(require("v1", "secrets"), namespace, name)
        if secret is None or "deletionTimestamp" in secret["metadata"]:
            raise InvalidTokenError("Token has been invalidated")
        stored = base64.b64decode((secret.get("data") or {}).get("token", ""))
        if not hmac.compare_digest(stored, token.encode()):
            raise InvalidTokenError("Token does not match server's copy")
        return secret

    async def _update_last_used_label(self, secret: Obj) -> None:
        """Notes once a day that the token was used, so that administrators see which Secrets are still needed."""
        metadata = secret["metadata"]
        now = self.clock.now()
        today, tomorrow = (timestamps.format(moment)[:10] for moment in (now, now + 86400))
        if (metadata.get("labels") or {}).get(LAST_USED_LABEL) in (today, tomorrow):
            return

        def change(current: Obj) -> Obj | None:
            if current["metadata"].get("uid") != metadata.get("uid"):
                return None
            current["metadata"].setdefault("labels", {})[LAST_USED_LABEL] = today
            return current

        try:
            await self.objects.update(require("v1", "secrets"), metadata["namespace"], metadata["name"], change)
        except Exception:  # noqa: BLE001  a label that could not be written must not reject a valid token
            log.warning("failed to set last-used label on secret %s/%s", metadata["namespace"], metadata["name"])


class BoundObjectReference(Struct, frozen=True):
    """The name and UID of an API object, taken from a JWT claim."""

    name: str
    uid: str


def _reference(claim: object) -> BoundObjectReference | None:
    if not isinstance(claim, dict):
        return None
    return BoundObjectReference(str(claim.get("name") or ""), str(claim.get("uid") or ""))


def check_token_validity_period(claims: Mapping[str, Any], now: float, expiry_leeway: float = LEEWAY) -> None:
    """Raises `InvalidTokenError` before a JWT's `nbf`, or `expiry_leeway` seconds past its `exp`."""
    not_before = claims.get("nbf") or 0
    expires_at = claims.get("exp") or 0
    if not isinstance(not_before, int | float) or not isinstance(expires_at, int | float):
        raise InvalidTokenError("nbf and exp must be numbers")
    if now + LEEWAY < not_before:
        raise InvalidTokenError("the token is not valid yet")
    if now - expiry_leeway > expires_at:
        raise InvalidTokenError("the token has expired")


def claim_strings(value: object) -> tuple[str, ...]:
    """Returns the values of a JWT claim that may be a string or a list of strings."""
    if isinstance(value, str):
        return (value,)
    return tuple(str(item) for item in value) if isinstance(value, list) else ()
