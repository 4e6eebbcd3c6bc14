"""Tokens of OpenID Connect issuers: what kube-apiserver 1.36.2 makes of them, keys that change, and the flags."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from apimachinery.errors import StatusError
from apiserver import options
from apiserver.authn.chain import InvalidTokenError
from apiserver.authn.oidc.claims import ClaimMapper
from apiserver.authn.oidc.configuration import parse
from apiserver.authn.oidc.options import OidcAuthenticator
from apiserver.authn.options import build, build_oidc
from apiserver.interfaces import ANONYMOUS, Credentials, User
from component_base.flags import FlagValues
from tests.support.manual_clock import ManualClock
from tests.support.token_issuer import Issuer
from tests.unit.apiserver.memory_objects import MemoryObjects

NOW = 1_800_000_000
SUB = {"username": {"claim": "sub", "prefix": "x:"}}
#: The rest of an entry of `jwt`, by the last part of the issuer's URL.
ISSUERS: dict[str, dict[str, Any]] = {
    "plain": {"claimMappings": {**SUB, "groups": {"claim": "groups", "prefix": "g:"}, "uid": {"claim": "id"}}},
    "email": {"claimMappings": {"username": {"claim": "email", "prefix": ""}}},
    "rules": {
        "claimMappings": SUB,
        "claimValidationRules": [
            {"claim": "hd", "requiredValue": "example.com"},
            {"expression": "claims.exp - claims.iat <= 86400", "message": "too long a life"},
        ],
        "userValidationRules": [
            {"expression": "!user.username.startsWith('x:system:')", "message": "reserved"},
            {"expression": "user.groups.all(g, g != 'admin')"},
        ],
    },
    "cel": {
        "claimMappings": {
            "username": {"expression": "claims.username + ':external'"},
            "groups": {"expression": "claims.roles.split(',')"},
            "uid": {"expression": "claims.sub"},
            "extra": [
                {"key": "example.org/tenant", "valueExpression": "claims.tenant"},
                {"key": "example.org/none", "valueExpression": "''"},
            ],
        }
    },
    "types": {"claimMappings": {"username": {"expression": "string(claims.n)"}, "groups": {"expression": "claims.g"}}},
    "two": {"claimMappings": SUB},
    "nested": {
        "claimMappings": {
            "username": {"expression": "claims.a.b"},
            "groups": {"expression": "dyn(claims.list).filter(x, x != 'b')"},
        }
    },
    "uidnum": {"claimMappings": {**SUB, "uid": {"expression": "claims.n"}}},
}
#: Issuer, claims, and what kube-apiserver 1.36.2 answers: (name, groups, uid, extra) or the refusal.
UPSTREAM = json.loads(Path(__file__).with_name("upstreams_users.json").read_text())


@pytest.fixture(scope="module")
def issuer() -> Iterator[Issuer]:
    with Issuer() as running:
        for name in ISSUERS:
            running.add(f"/{name}")
        yield running


def entry(issuer: Issuer, name: str) -> dict[str, Any]:
    audiences = ["a", "b"] if name == "two" else ["skiff"]
    about = {"url": f"{issuer.url}/{name}", "audiences": audiences, "audienceMatchPolicy": "MatchAny"}
    return {"issuer": {**about, "certificateAuthority": issuer.authority.decode()}, **ISSUERS[name]}


def content(*entries: dict[str, Any], **more: Any) -> bytes:
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration"}
    return json.dumps({**head, "jwt": entries, **more}).encode()


def values(*flags: str) -> FlagValues:
    needed = ("--etcd-servers=http://127.0.0.1:1", "--tls-cert-file=c", "--tls-private-key-file=k")
    return options.build_flag_set().parse([*needed, "--service-account-issuer=https://own", *flags])


def configured(directory: Path, data: bytes) -> OidcAuthenticator:
    path = directory / "authentication.json"
    path.write_bytes(data)
    return OidcAuthenticator(values(f"--authentication-config={path}"), ManualClock(NOW))


async def user_of(found: OidcAuthenticator, token: str) -> User:
    identity = await found.authenticate_token(token, ())
    assert identity is not None
    return identity.user


@pytest.mark.slow
async def test_the_same_users_as_upstream(issuer: Issuer, tmp_path: Path) -> None:
    oidc_authenticator = configured(tmp_path, content(*(entry(issuer, name) for name in ISSUERS)))
    for name, claims, expected in UPSTREAM:
        payload = {"iss": f"{issuer.url}/{name}", "exp": NOW + 3600, **claims}
        if "iat" in payload:
            payload["iat"] += NOW
        seen: Any
        try:
            user = await user_of(oidc_authenticator, issuer.token(payload))
            groups = [group for group in user.groups if group != "system:authenticated"]
            seen = [user.name, groups, user.uid, {key: list(texts) for key, texts in user.extra.items()}]
        except InvalidTokenError:
            seen = None  # the words are our own
        assert seen == (None if isinstance(expected, str) else expected), (name, claims)
    assert await oidc_authenticator.authenticate_token(issuer.token({"iss": "https://elsewhere"}), ()) is None
    assert await oidc_authenticator.authenticate_token("no token", ()) is None
    await oidc_authenticator.close()


async def test_times_and_signatures(issuer: Issuer, tmp_path: Path) -> None:
    oidc_authenticator = configured(tmp_path, content(entry(issuer, "two")))
    url = f"{issuer.url}/two"
    good = {"iss": url, "aud": "a", "exp": NOW + 1}
    for algorithm in ("RS256", "RS512", "PS256"):
        assert (await user_of(oidc_authenticator, issuer.token(good, algorithm=algorithm))).name == "x:jane"
    assert (await user_of(oidc_authenticator, issuer.token({**good, "nbf": NOW + 50}))).name == "x:jane"
    head, body, signature = issuer.token(good).split(".")
    for token, message in (
        (issuer.token({**good, "exp": NOW - 1}), "has expired"),
        (issuer.token({**good, "nbf": NOW + 70}), "not valid yet"),
        (f"{head}.{body}.{signature[:-8]}AAAAAAAA", "failed to verify id token signature"),
    ):
        with pytest.raises(InvalidTokenError, match=message):
            await oidc_authenticator.authenticate_token(token, ())
    await oidc_authenticator.close()


async def test_groups_may_come_from_one_text(issuer: Issuer, tmp_path: Path) -> None:
    """Upstream compiles this expression, and then rejects every token because of what `split` returns."""
    oidc_authenticator = configured(tmp_path, content(entry(issuer, "cel")))
    claims = {"iss": f"{issuer.url}/cel", "exp": NOW + 9, "username": "jane", "roles": "a,,b", "tenant": ["t", ""]}
    user = await user_of(oidc_authenticator, issuer.token(claims))
    assert user == User("jane:external", ("a", "b", "system:authenticated"), "jane", {"example.org/tenant": ("t",)})
    await oidc_authenticator.close()


def test_expressions_name_claims_with_dots_and_dashes_as_rules_of_custom_kinds_do() -> None:
    username = "claims.example__dot__com__slash__who.first__dash__name + string(has(claims.a__dot__b))"
    rule = {"expression": "user.extra.example__dot__org__slash__team == ['red']"}
    extra = {"key": "example.org/team", "valueExpression": "claims.?in__dot__team.orValue('')"}
    mappings = {"username": {"expression": username}, "extra": [extra]}
    one = {"issuer": {"url": "https://a", "audiences": ["a"]}, "claimMappings": mappings, "userValidationRules": [rule]}
    mapper = ClaimMapper(parse(content(one), ()).jwt[0])
    claims = {"example.com/who": {"first-name": "jane "}, "in.team": "red"}
    assert mapper.user(claims) == User("jane false", extra={"example.org/team": ("red",)})


async def test_new_keys_are_fetched_when_a_token_needs_them(issuer: Issuer, tmp_path: Path) -> None:
    path, clock = tmp_path / "file", ManualClock(NOW)
    path.write_bytes(content(entry(issuer, "email")))
    oidc_authenticator = OidcAuthenticator(values(f"--authentication-config={path}"), clock)
    claims = {"iss": f"{issuer.url}/email", "exp": NOW + 3600, "email": "a@b.c"}
    issuer.requests.clear()
    for _ in range(3):
        await user_of(oidc_authenticator, issuer.token(claims))
    assert [request.path for request in issuer.requests] == ["/email/.well-known/openid-configuration", "/keys"]
    issuer.add_key("new")
    with pytest.raises(InvalidTokenError, match="failed to verify id token signature"):
        await user_of(
            oidc_authenticator, issuer.token(claims, key="new")
        )  # whatever tokens come, the issuer is not queried at once
    clock.advance(1.0)
    assert (await user_of(oidc_authenticator, issuer.token(claims, key="new"))).name == "a@b.c"
    assert len(issuer.requests) == 3
    await oidc_authenticator.close()


async def test_distributed_groups(issuer: Issuer, tmp_path: Path) -> None:
    oidc_authenticator = configured(tmp_path, content(entry(issuer, "plain")))
    reported = issuer.token({"iss": issuer.add("/groups"), "exp": NOW + 9, "groups": ["far"]})
    issuer.texts["/told"] = reported
    claims = {"iss": f"{issuer.url}/plain", "exp": NOW + 9, "id": "7", "_claim_names": {"groups": "there"}}
    sources = {"there": {"endpoint": f"{issuer.url}/told", "access_token": "secret"}}
    user = await user_of(oidc_authenticator, issuer.token({**claims, "_claim_sources": sources}))
    assert user.groups == ("g:far", "system:authenticated")
    (requested,) = [request for request in issuer.requests if request.path == "/told"]
    assert requested.headers["authorization"] == "Bearer secret"
    with pytest.raises(InvalidTokenError, match="no claim sources"):
        await user_of(oidc_authenticator, issuer.token(claims))
    await oidc_authenticator.close()


async def test_unresponsive_issuer(tmp_path: Path) -> None:
    one = {"issuer": {"url": "https://127.0.0.1:1", "audiences": ["skiff"]}, "claimMappings": SUB}
    oidc_authenticator = configured(tmp_path, content(one))
    with Issuer() as elsewhere:
        token = elsewhere.token({"iss": "https://127.0.0.1:1", "exp": NOW + 9})
    for _ in range(2):
        with pytest.raises(InvalidTokenError, match="fetching keys"):
            await oidc_authenticator.authenticate_token(token, ())
    await oidc_authenticator.close()


async def test_the_file_changes(issuer: Issuer, tmp_path: Path) -> None:
    oidc_authenticator = configured(tmp_path, content(entry(issuer, "email")))
    token = issuer.token({"iss": f"{issuer.url}/two", "aud": "a", "exp": NOW + 9})
    assert await oidc_authenticator.authenticate_token(token, ()) is None
    with pytest.raises(ValueError, match=r"jwt\[0\]: .*`issuer`"):
        await oidc_authenticator.reload(content({"claimMappings": SUB}))
    with pytest.raises(ValueError, match="requires an apiserver restart"):
        await oidc_authenticator.reload(content(anonymous={"enabled": False}))
    await oidc_authenticator.reload(content(entry(issuer, "two")))
    assert (await user_of(oidc_authenticator, token)).name == "x:jane"
    await oidc_authenticator.close()


def test_empty_fields_count_as_absent(issuer: Issuer, tmp_path: Path) -> None:
    """Files that are made from templates have them."""
    one = entry(issuer, "email")
    one["issuer"] |= {"discoveryURL": "", "egressSelectorType": ""}
    one["claimMappings"] = {**one["claimMappings"], "groups": {"claim": "", "prefix": ""}}
    configured(tmp_path, content(one))
    one["issuer"]["egressSelectorType"] = "cluster"
    with pytest.raises(ValueError, match="the apiserver connects to the issuer itself"):
        configured(tmp_path, content(one))


async def test_anonymous_requests_for_some_paths(tmp_path: Path) -> None:
    oidc_authenticator = configured(tmp_path, content(anonymous={"enabled": True, "conditions": [{"path": "/livez"}]}))
    chain = build(values(), MemoryObjects(), ManualClock(NOW), oidc_authenticator)
    assert await chain.authenticate(Credentials({}, path="/livez")) == ANONYMOUS
    for path in ("/livez/", "/api"):
        with pytest.raises(StatusError, match="Unauthorized"):
            await chain.authenticate(Credentials({}, path=path))


@pytest.mark.slow
async def test_flags(issuer: Issuer, tmp_path: Path) -> None:
    ca = tmp_path / "ca.crt"
    ca.write_bytes(issuer.authority)
    flags = (f"--oidc-issuer-url={issuer.url}", "--oidc-client-id=skiff", f"--oidc-ca-file={ca}")
    token = issuer.token({"exp": NOW + 9, "groups": ["g"], "hd": "here"})
    for more, expected in (
        ((), User(f"{issuer.url}#jane", ("system:authenticated",))),
        (("--oidc-username-prefix=-",), User("jane", ("system:authenticated",))),
        (
            ("--oidc-username-prefix=o:", "--oidc-groups-claim=groups", "--oidc-groups-prefix=p:"),
            User("o:jane", ("p:g", "system:authenticated")),
        ),
        (("--oidc-username-prefix=-", "--oidc-required-claim=hd=here"), User("jane", ("system:authenticated",))),
    ):
        oidc_authenticator = build_oidc(values(*flags, *more), ManualClock(NOW))
        assert oidc_authenticator is not None
        assert await user_of(oidc_authenticator, token) == expected
        with pytest.raises(InvalidTokenError, match="unsupported algorithm"):
            await user_of(oidc_authenticator, issuer.token({"exp": NOW + 9}, algorithm="RS512"))
        await oidc_authenticator.close()
    assert build_oidc(values(), ManualClock(NOW)) is None


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--oidc-client-id=a"], "must be specified together"),
        (["--oidc-issuer-url=http://a", "--oidc-client-id=a"], "jwt.0..issuer.url"),
        (["--oidc-issuer-url=https://own", "--oidc-client-id=a"], "must not overlap with disallowed issuers"),
        (["--oidc-issuer-url=https://a", "--oidc-client-id=a", "--oidc-signing-algs=HS256"], "HS256 is not one of"),
        (["--authentication-config=FILE", "--oidc-client-id=a"], "--oidc-client-id are mutually exclusive"),
        (["--authentication-config=FILE", "--anonymous-auth=false"], "--anonymous-auth must not be set as well"),
    ],
)
def test_conflicting_flags(flags: list[str], message: str, tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_bytes(content(anonymous={"enabled": True}))
    with pytest.raises(ValueError, match=message):
        build_oidc(values(*(flag.replace("FILE", str(path)) for flag in flags)), ManualClock(NOW))
