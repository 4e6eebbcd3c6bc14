"""Where the validity of a credential ends: in the cache, with a token's objects, and in impersonation."""

import base64
import os
from pathlib import Path
from types import MappingProxyType
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery import Obj, timestamps
from apimachinery.errors import StatusError
from apiserver.authn import options as authn
from apiserver.authn.cache import TTL_SECONDS, CachingAuthenticator
from apiserver.authn.chain import InvalidTokenError
from apiserver.authn.impersonation import impersonate
from apiserver.authn.service_account import INVALID_SINCE_LABEL, LEEWAY, LEGACY_ISSUER, ServiceAccountTokens
from apiserver.interfaces import ANONYMOUS, Credentials, User
from component_base import jwt
from component_base.pki import CertificateAuthority
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import START, MemoryObjects, info
from tests.unit.apiserver.test_authn import ISSUER, LISTING, Granting, Verbs, bearer, der, expect_rejection, values_of

JANE, JOE = User("jane"), User("joe")
LONG_DELETED = {"deletionTimestamp": timestamps.format(START - LEEWAY - 1)}


def cache_of(clock: ManualClock, *results: User) -> CachingAuthenticator:
    return CachingAuthenticator(Mock(authenticate=AsyncMock(side_effect=results)), clock, ["x-user"], ["x-extra-"])


@pytest.mark.parametrize("is_same_connection", [True, False])
async def test_a_cached_user_expires(is_same_connection: bool) -> None:
    clock = ManualClock()
    cache = cache_of(clock, JANE, JOE)
    first = bearer("a")
    for seconds, expected in ((0, JANE), (TTL_SECONDS - 1, JANE), (1, JOE)):
        clock.advance(seconds)
        assert await cache.authenticate(first if is_same_connection else bearer("a")) == expected


@pytest.mark.parametrize(
    "other",
    [
        Credentials({}, b"other certificate"),
        Credentials({"authorization": "Bearer a"}, b"certificate"),
        Credentials({"x-user": "joe"}, b"certificate"),
        Credentials({"x-extra-team": "a"}, b"certificate"),
        Credentials({}, b"certificate", websocket_token="a"),
    ],
)
async def test_other_credentials_do_not_get_the_cached_user(other: Credentials) -> None:
    cache = cache_of(ManualClock(), JANE, JOE)
    for _ in range(2):
        assert await cache.authenticate(Credentials({}, b"certificate")) == JANE
    assert await cache.authenticate(other) == JOE


async def test_the_anonymous_user_is_not_cached() -> None:
    cache = cache_of(ManualClock(), ANONYMOUS, JOE)
    assert [await cache.authenticate(bearer("a")) for _ in range(2)] == [ANONYMOUS, JOE]


async def test_a_verified_certificate_is_rejected_once_its_ca_is_removed(tmp_path: Path) -> None:
    clock = ManualClock(START)
    old, new = (CertificateAuthority.create(name, clock=clock) for name in ("old", "new"))
    file = tmp_path / "ca.crt"
    file.write_bytes(old.certificate_pem)
    chain = authn.build(values_of(f"--client-ca-file={file}"), MemoryObjects(), clock)
    credentials = Credentials({}, der(old.issue("jane").certificate))
    await chain.authenticate(credentials)
    file.write_bytes(new.certificate_pem)
    os.utime(file, (START, START))
    clock.advance(60)
    await expect_rejection(chain, credentials)


async def test_a_token_that_is_commented_out_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "tokens").write_text("#old,joe,1\n\nnew,jane,2\n")
    chain = authn.build(values_of(f"--token-auth-file={tmp_path}/tokens"), MemoryObjects(), ManualClock())
    await chain.authenticate(bearer("new"))
    await expect_rejection(chain, bearer("#old"))


@pytest.mark.parametrize("change", [{"type": "Opaque"}, {"metadata": LONG_DELETED}])
async def test_a_bootstrap_token_needs_a_live_secret_of_its_type(change: Obj) -> None:
    objects = MemoryObjects()
    chain = authn.build(values_of("--enable-bootstrap-token-auth"), objects, objects.clock)
    fields = {"token-id": b"abcdef", "token-secret": b"0123456789abcdef", "usage-bootstrap-authentication": b"true"}
    data = {key: base64.b64encode(value).decode() for key, value in fields.items()}
    secret: Obj = {"type": "bootstrap.kubernetes.io/token", "data": data}
    credentials = bearer("abcdef.0123456789abcdef")
    await expect_rejection(chain, credentials)
    objects.put("secrets", "bootstrap-token-abcdef", "kube-system", **secret)
    await chain.authenticate(credentials)
    objects.put("secrets", "bootstrap-token-abcdef", "kube-system", **secret | change)
    await expect_rejection(chain, credentials)


class Issuer(MemoryObjects):
    """Signs and checks tokens. A ServiceAccount, pod, Secret and Node exist, all named `app`."""

    NAMESPACES = MappingProxyType({"serviceaccount": "web", "pod": "web", "secret": "web", "node": ""})

    def __init__(self, directory: Path) -> None:
        super().__init__()
        pair = CertificateAuthority.create("keys").key_pair()
        (directory / "sa.key").write_bytes(pair.key)
        (directory / "sa.pub").write_bytes(pair.certificate)
        self.key = jwt.load_private_key(directory / "sa.key")
        public_keys = jwt.load_public_keys(directory / "sa.pub")
        self.tokens = ServiceAccountTokens(public_keys, [ISSUER], [ISSUER], self, self.clock, lookup=True)
        self.stored = {kind: self.put(f"{kind}s", "app", namespace) for kind, namespace in self.NAMESPACES.items()}

    def bound_token(self, kind: str, **claims: object) -> str:
        bindings = {name: {"name": "app", "uid": "uid-app"} for name in ("serviceaccount", kind)}
        private = {"namespace": "web", **bindings}
        return jwt.sign({"iss": ISSUER, "exp": START + 600, "kubernetes.io": private, **claims}, self.key)

    def legacy_token(self, subject: str = "system:serviceaccount:web:app") -> str:
        fields = {
            "namespace": "web",
            "secret.name": "app",
            "service-account.name": "app",
            "service-account.uid": "uid-app",
        }
        claims = {f"kubernetes.io/serviceaccount/{key}": value for key, value in fields.items()}
        token = jwt.sign({"iss": LEGACY_ISSUER, "sub": subject, **claims}, self.key)
        self.stored["secret"]["data"] = {"token": base64.b64encode(token.encode()).decode()}
        return token

    async def change(self, kind: str, metadata: Obj | None) -> None:
        """Updates an object's metadata, or deletes it."""
        key = (info(f"{kind}s"), self.NAMESPACES[kind], "app")
        if metadata is None:
            await self.delete(*key)
        else:
            await self.update(*key, lambda obj: obj | {"metadata": obj["metadata"] | metadata})

    async def accepts(self, token: str) -> bool:
        try:
            return await self.tokens.authenticate_token(token, ()) is not None
        except InvalidTokenError:
            return False


@pytest.fixture
def issuer(tmp_path: Path) -> Issuer:
    return Issuer(tmp_path)


@pytest.mark.parametrize("metadata", [None, {"uid": "recreated"}, LONG_DELETED])
@pytest.mark.parametrize("kind", list(Issuer.NAMESPACES))
@pytest.mark.parametrize("lookup", [True, False])
async def test_a_bound_token_expires_with_its_object(
    issuer: Issuer, kind: str, metadata: Obj | None, lookup: bool
) -> None:
    """`--service-account-lookup=false` concerns only legacy tokens."""
    issuer.tokens.lookup = lookup
    token = issuer.bound_token(kind)
    await issuer.change(kind, {"deletionTimestamp": timestamps.format(START - LEEWAY)})
    assert await issuer.accepts(token)
    await issuer.change(kind, metadata)
    assert not await issuer.accepts(token)


@pytest.mark.parametrize(
    "claims",
    [
        {"iss": "other"},
        {"aud": "other"},
        {"nbf": START + LEEWAY + 1},
        {"exp": None},
        {"exp": "never"},
        {"kubernetes.io": 1},
    ],
)
async def test_a_signature_alone_is_not_enough(issuer: Issuer, claims: Obj) -> None:
    assert not await issuer.accepts(issuer.bound_token("pod", **claims))


@pytest.mark.parametrize(
    ("kind", "metadata"),
    [
        ("serviceaccount", None),
        ("serviceaccount", {"uid": "recreated"}),
        ("serviceaccount", LONG_DELETED),
        ("secret", LONG_DELETED),
        ("secret", {"labels": {INVALID_SINCE_LABEL: "2023-01-01"}}),
    ],
)
async def test_a_legacy_token_expires_with_its_objects(issuer: Issuer, kind: str, metadata: Obj | None) -> None:
    token = issuer.legacy_token()
    assert await issuer.accepts(token)
    await issuer.change(kind, metadata)
    assert not await issuer.accepts(token)


async def test_a_legacy_token_names_only_its_own_account(issuer: Issuer) -> None:
    assert not await issuer.accepts(issuer.legacy_token(subject="web:app"))


async def test_a_restored_copy_rejects_the_pods_and_nodes_of_the_original(issuer: Issuer) -> None:
    issuer.tokens.inherited_keys = issuer.tokens.public_keys
    issuer.tokens.public_keys = ()
    accepted = {kind for kind in issuer.NAMESPACES if await issuer.accepts(issuer.bound_token(kind))}
    assert accepted == {"serviceaccount", "secret"}


@pytest.mark.parametrize(("header", "resource"), [("uid", "uids"), ("group", "groups"), ("extra-team", "userextras")])
class TestImpersonatedAttributes:
    async def test_each_needs_its_own_permission(self, header: str, resource: str) -> None:
        headers = {"impersonate-user": "jane", f"impersonate-{header}": "x"}
        await impersonate(LISTING, headers, Granting(("users", "jane"), (resource, "x")))
        with pytest.raises(StatusError, match="forbidden"):
            await impersonate(LISTING, headers, Granting(("users", "jane")))

    @pytest.mark.parametrize(
        ("name", "mode"), [("system:node:n1", "arbitrary-node"), ("system:serviceaccount:a:b", "serviceaccount")]
    )
    async def test_constrained_modes_cover_only_the_name(
        self, header: str, resource: str, name: str, mode: str
    ) -> None:
        authorizer = Verbs(f"impersonate:{mode}", f"impersonate-on:{mode}:list")
        await impersonate(LISTING, {"impersonate-user": name}, authorizer)
        with pytest.raises(StatusError, match="forbidden"):
            await impersonate(LISTING, {"impersonate-user": name, f"impersonate-{header}": "x"}, authorizer)
