"""Authentication with each kind of credential."""

import base64
import csv
import datetime
import inspect
import json
import logging
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import jwt as pyjwt
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from msgspec.structs import replace

from apimachinery import timestamps
from apimachinery.errors import StatusError
from apiserver.authn import options as authn
from apiserver.authn.cache import CachingAuthenticator
from apiserver.authn.chain import RequestAuthenticator, UnionTokenAuthenticator
from apiserver.authn.impersonation import impersonate
from apiserver.authz import modes as authz
from apiserver.interfaces import (
    ANONYMOUS,
    AccessDecision,
    Admission,
    AuthorizationAttributes,
    Credentials,
    SubresourceRequest,
    User,
)
from apiserver.tokens import options as tokens
from component_base import certificate_chains, jwt
from component_base.clock import Clock
from component_base.flags import FlagSet, FlagValues
from component_base.pki import (
    CertificateAuthority,
    CertificateUsage,
    common_name,
    generate_signing_key_pair,
    subject_name,
)
from component_base.rng import system_rng
from serving import client_certificates
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import START, MemoryObjects, info

ISSUER = "https://kubernetes.default.svc.cluster.local"


def values_of(*arguments: str) -> FlagValues:
    flags = FlagSet("apiserver", "")
    for package in (authn, authz, tokens):
        package.add_flags(flags)
    return flags.parse_or_raise(arguments)


def der(pem: bytes) -> bytes:
    return x509.load_pem_x509_certificate(pem).public_bytes(serialization.Encoding.DER)


def bearer(token: str) -> Credentials:
    return Credentials({"authorization": f"Bearer {token}"})


async def expect_rejection(chain: RequestAuthenticator, credentials: Credentials) -> StatusError:
    with pytest.raises(StatusError) as caught:
        await chain.authenticate(credentials)
    return caught.value


@pytest.fixture
def objects() -> MemoryObjects:
    return MemoryObjects(ManualClock(START))


@pytest.fixture
def clock(objects: MemoryObjects) -> ManualClock:
    assert isinstance(objects.clock, ManualClock)
    return objects.clock


def between(root_ca: CertificateAuthority, name: str, clock: Clock, may_issue: bool = True) -> CertificateAuthority:
    """An authority whose certificate another authority has signed, or one that only looks like that."""
    key = ec.generate_private_key(ec.SECP256R1())
    if not may_issue:
        signed = root_ca.sign(key.public_key(), subject_name(name))
        return CertificateAuthority(x509.load_pem_x509_certificate(signed), key, clock)
    now = datetime.datetime.fromtimestamp(clock.now(), datetime.UTC)
    usage = dict.fromkeys(inspect.signature(x509.KeyUsage).parameters, False) | {"key_cert_sign": True}
    issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(root_ca.certificate.public_key())  # type: ignore[arg-type]
    builder = x509.CertificateBuilder(root_ca.certificate.subject, x509.Name.from_rfc4514_string(f"CN={name}"))
    builder = builder.public_key(key.public_key()).serial_number(7)
    builder = builder.not_valid_before(now).not_valid_after(now + datetime.timedelta(days=90))
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
    builder = builder.add_extension(x509.KeyUsage(**usage), critical=True).add_extension(issuer, critical=False)
    builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    return CertificateAuthority(builder.sign(root_ca._key, hashes.SHA256()), key, clock)


class TestCertificates:
    @pytest.fixture
    def root_ca(self, clock: ManualClock) -> CertificateAuthority:
        return CertificateAuthority.create("ca", clock=clock)

    @pytest.fixture
    def proxies(self, clock: ManualClock) -> CertificateAuthority:
        return CertificateAuthority.create("front-proxy-ca", clock=clock)

    @pytest.fixture
    def chain(
        self,
        root_ca: CertificateAuthority,
        proxies: CertificateAuthority,
        tmp_path: Path,
        objects: MemoryObjects,
        clock: ManualClock,
    ) -> RequestAuthenticator:
        (tmp_path / "ca.crt").write_bytes(root_ca.certificate_pem)
        (tmp_path / "proxy.crt").write_bytes(proxies.certificate_pem)
        values = values_of(
            f"--client-ca-file={tmp_path / 'ca.crt'}",
            f"--requestheader-client-ca-file={tmp_path / 'proxy.crt'}",
            "--requestheader-allowed-names=front-proxy-client",
        )
        return authn.build(values, objects, clock)

    async def test_names_user_and_groups(self, chain: RequestAuthenticator, root_ca: CertificateAuthority) -> None:
        pair = root_ca.issue("jane", ["dev", "ops"])
        user = await chain.authenticate(Credentials({}, der(pair.certificate)))
        assert user is not None
        assert (user.name, user.groups) == ("jane", ("dev", "ops", "system:authenticated"))
        assert user.extra["authentication.kubernetes.io/credential-id"][0].startswith("X509SHA256=")

    async def test_expired_certificate_is_rejected_on_open_connection(
        self, chain: RequestAuthenticator, root_ca: CertificateAuthority, clock: ManualClock
    ) -> None:
        credentials = Credentials({}, der(root_ca.issue("jane", days=1).certificate))
        assert await chain.authenticate(credentials)
        clock.advance(2 * 86400)
        assert (await expect_rejection(chain, credentials)).code == 401

    @pytest.mark.slow
    async def test_certificate_verification_is_cached_for_thousand_nodes(
        self, chain: RequestAuthenticator, root_ca: CertificateAuthority, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        nodes = [der(root_ca.issue(f"system:node:n{number}", ["system:nodes"]).certificate) for number in range(1000)]
        monkeypatch.setattr(certificate_chains, "build_chain", searches := Mock(wraps=certificate_chains.build_chain))
        for certificate in nodes * 2:
            user = await chain.authenticate(Credentials({}, certificate))
            assert user is not None
            assert "system:nodes" in user.groups
        assert searches.call_count == 1000

    async def test_authorities_can_be_exchanged(
        self, chain: RequestAuthenticator, root_ca: CertificateAuthority, tmp_path: Path, clock: ManualClock
    ) -> None:
        old = Credentials({}, der(root_ca.issue("jane").certificate))
        other = CertificateAuthority.create("ca2", clock=clock)
        new = Credentials({}, der(other.issue("joe").certificate))
        assert (await expect_rejection(chain, new)).code == 401
        (tmp_path / "ca.crt").write_bytes(other.certificate_pem)
        os.utime(tmp_path / "ca.crt", (START, START))
        clock.advance(11)
        user = await chain.authenticate(new)
        assert user is not None
        assert user.name == "joe"
        assert (await expect_rejection(chain, old)).code == 401
        (tmp_path / "ca.crt").write_text("broken")
        clock.advance(11)
        assert await chain.authenticate(new) != ANONYMOUS

    async def test_a_subject_is_read_once(
        self, chain: RequestAuthenticator, root_ca: CertificateAuthority, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr(client_certificates, "common_name", read := Mock(wraps=common_name))
        nodes = {name: der(root_ca.issue(name).certificate) for name in ("one", "other")}
        for name in [*nodes] * 3:
            assert (await chain.authenticate(Credentials({}, nodes[name])) or ANONYMOUS).name == name
        assert read.call_count == 2

    async def test_a_server_certificate_is_none_of_a_client(
        self, chain: RequestAuthenticator, root_ca: CertificateAuthority
    ) -> None:
        pair = root_ca.issue("kubelet", usages=CertificateUsage.SERVER)
        assert (await expect_rejection(chain, Credentials({}, der(pair.certificate)))).code == 401

    async def test_a_proxy_vouches_for_others(self, chain: RequestAuthenticator, proxies: CertificateAuthority) -> None:
        headers = {
            "x-remote-user": "joe\nadmin",
            "x-remote-group": "a\ncn=b,ou=c",
            "x-remote-extra-scopes%2fread": "pods",
        }
        certificate = der(proxies.issue("front-proxy-client").certificate)
        user = await chain.authenticate(Credentials(headers, certificate))
        assert user is not None
        assert (user.name, user.groups) == ("joe", ("a", "cn=b,ou=c", "system:authenticated"))
        assert user.extra == {"scopes/read": ("pods",)}

    async def test_a_proxy_of_another_name_does_not(
        self, chain: RequestAuthenticator, proxies: CertificateAuthority
    ) -> None:
        certificate = der(proxies.issue("somebody").certificate)
        assert (await expect_rejection(chain, Credentials({"x-remote-user": "joe"}, certificate))).code == 401

    async def test_proxy_without_user_header_is_still_verified(
        self, proxies: CertificateAuthority, tmp_path: Path, objects: MemoryObjects, clock: ManualClock
    ) -> None:
        (tmp_path / "proxy.crt").write_bytes(proxies.certificate_pem)
        flags = f"--requestheader-client-ca-file={tmp_path / 'proxy.crt'}", "--requestheader-allowed-names=front"
        chain = authn.build(values_of(*flags), objects, clock)
        assert await chain.authenticate(Credentials({}, der(proxies.issue("front").certificate))) == ANONYMOUS
        for pair in (proxies.issue("somebody"), CertificateAuthority.create("other", clock=clock).issue("front")):
            assert (await expect_rejection(chain, Credentials({}, der(pair.certificate)))).code == 401

    async def test_an_ordinary_client_cannot_use_a_proxys_headers(
        self, chain: RequestAuthenticator, root_ca: CertificateAuthority
    ) -> None:
        certificate = der(root_ca.issue("front-proxy-client").certificate)
        user = await chain.authenticate(Credentials({"x-remote-user": "admin"}, certificate))
        assert user is not None
        assert user.name == "front-proxy-client"

    async def test_intermediate_ca(
        self, chain: RequestAuthenticator, root_ca: CertificateAuthority, clock: ManualClock
    ) -> None:
        team = between(root_ca, "team", clock)
        leaf, came_with_it = der(team.issue("jane", ["dev"]).certificate), (der(team.certificate_pem),)
        assert (await expect_rejection(chain, Credentials({}, leaf))).code == 401
        for others in (came_with_it, ()):  # a resumed session has no certificate
            user = await chain.authenticate(Credentials({}, leaf, client_chain=others))
            assert user is not None
            assert user.name == "jane"
        clock.advance(100 * 86400)
        assert (await expect_rejection(chain, Credentials({}, leaf, client_chain=came_with_it))).code == 401, (
            "the team's is over"
        )

    async def test_leaf_certificate_cannot_issue(
        self, chain: RequestAuthenticator, root_ca: CertificateAuthority, clock: ManualClock
    ) -> None:
        joe = between(root_ca, "joe", clock, may_issue=False)
        leaf = der(joe.issue("admin", ["system:masters"]).certificate)
        certificate = Credentials({}, leaf, client_chain=(der(joe.certificate_pem),))
        assert (await expect_rejection(chain, certificate)).code == 401
        untrusted = between(CertificateAuthority.create("ca", clock=clock), "team", clock)
        leaf = der(untrusted.issue("admin", ["system:masters"]).certificate)
        certificate = Credentials({}, leaf, client_chain=(der(untrusted.certificate_pem),))
        assert (await expect_rejection(chain, certificate)).code == 401

    async def test_no_credentials_means_anonymous(self, chain: RequestAuthenticator) -> None:
        assert await chain.authenticate(Credentials({})) == ANONYMOUS


async def test_token_file(tmp_path: Path, objects: MemoryObjects, clock: ManualClock) -> None:
    file = tmp_path / "tokens.csv"
    with file.open("w") as out:
        csv.writer(out).writerows([["s3cret", "admin", "1", "system:masters,ops"], ["other", "joe", "2"]])
    chain = authn.build(values_of(f"--token-auth-file={file}"), objects, clock)
    user = await chain.authenticate(bearer("s3cret"))
    assert user == User("admin", ("system:masters", "ops", "system:authenticated"), "1")
    error = await expect_rejection(chain, bearer("wrong"))
    assert (error.code, error.reason, error.message) == (401, "Unauthorized", "Unauthorized")


async def test_a_token_file_with_too_few_columns_names_the_line(tmp_path: Path) -> None:
    (tmp_path / "tokens.csv").write_text("a,b\n")
    with pytest.raises(ValueError, match=r"tokens.csv:1: a line needs"):
        authn.build(values_of(f"--token-auth-file={tmp_path / 'tokens.csv'}"), MemoryObjects(), ManualClock())


@pytest.mark.parametrize("flag", ["--anonymous-auth=false", "--authorization-mode=RBAC,AlwaysAllow"])
async def test_without_anonymous_requests(flag: str, objects: MemoryObjects, clock: ManualClock) -> None:
    chain = authn.build(values_of(flag), objects, clock)
    assert (await expect_rejection(chain, Credentials({}))).code == 401
    assert (await expect_rejection(chain, Credentials({"authorization": "Basic YmFkOndyb25n"}))).code == 401


class TestBootstrapTokens:
    def secret(self, objects: MemoryObjects, **data: str) -> None:
        fields = {"token-id": "abcdef", "token-secret": "0123456789abcdef", "usage-bootstrap-authentication": "true"}
        encoded = {key: base64.b64encode(value.encode()).decode() for key, value in {**fields, **data}.items()}
        objects.put(
            "secrets", "bootstrap-token-abcdef", "kube-system", type="bootstrap.kubernetes.io/token", data=encoded
        )

    async def ask(self, objects: MemoryObjects, token: str = "abcdef.0123456789abcdef") -> User | None:
        chain = authn.build(values_of("--enable-bootstrap-token-auth"), objects, objects.clock)
        return await chain.authenticate(bearer(token))

    async def test_is_a_bootstrapper(self, objects: MemoryObjects) -> None:
        extra = "system:bootstrappers:skiff:default-node-token"
        self.secret(objects, **{"auth-extra-groups": extra})
        user = await self.ask(objects)
        assert user is not None
        assert user.name == "system:bootstrap:abcdef"
        assert user.groups == ("system:bootstrappers", extra, "system:authenticated")

    @pytest.mark.parametrize(
        "data",
        [
            {"token-secret": "ffffffffffffffff"},
            {"usage-bootstrap-authentication": "false"},
            {"expiration": timestamps.format(START - 1)},
            {"auth-extra-groups": "system:masters"},
        ],
    )
    async def test_invalid_bootstrap_token_is_rejected(self, objects: MemoryObjects, data: dict[str, str]) -> None:
        self.secret(objects, **data)
        with pytest.raises(StatusError):
            await self.ask(objects)

    async def test_revocation_is_not_delayed_by_the_cache(self, objects: MemoryObjects) -> None:
        chain = authn.build(values_of("--enable-bootstrap-token-auth"), objects, objects.clock)
        caching = CachingAuthenticator(chain, objects.clock)
        credentials = Credentials({"authorization": "Bearer abcdef.0123456789abcdef"})
        self.secret(objects)
        assert await caching.authenticate(credentials) is not None
        self.secret(objects, **{"usage-bootstrap-authentication": "false"})
        with pytest.raises(StatusError):
            await caching.authenticate(credentials)


class Cluster:
    """An apiserver's keys, and a ServiceAccount with a pod on a node."""

    def __init__(self, objects: MemoryObjects, directory: Path) -> None:
        self.objects = objects
        self.values = values_of(
            f"--service-account-issuer={ISSUER}",
            f"--service-account-key-file={directory / 'sa.pub'}",
            f"--service-account-signing-key-file={directory / 'sa.key'}",
        )
        self.chain = authn.build(self.values, objects, objects.clock)
        authorizer = authz.build(self.values, objects)
        self.key = jwt.load_private_key(directory / "sa.key")
        about = self.values, objects, self.chain, authorizer, objects.clock, "10.0.0.1:6443"
        self.tokens = tokens.build(*about, system_rng(), Admission())
        objects.put("serviceaccounts", "app", "web")
        objects.put("nodes", "n1")
        objects.put("pods", "p", "web", spec={"serviceAccountName": "app", "nodeName": "n1"})

    async def request(self, spec: Mapping[str, Any], name: str = "app") -> dict[str, Any]:
        call = SubresourceRequest(
            info("serviceaccounts"), "token", "web", name, "create", User("admin"), query=(), headers={}
        )
        return await self.tokens.handlers["serviceaccounts", "token"](call, {"spec": dict(spec)})

    async def review(self, token: str, *audiences: str, **status: Any) -> dict[str, Any]:
        call = SubresourceRequest(
            info("tokenreviews", "authentication.k8s.io"), "", "", "", "create", User("k"), (), {}
        )
        body = {"spec": {"token": token, "audiences": list(audiences)}, "status": status}
        response = await self.tokens.handlers["tokenreviews", ""](call, body)
        return dict(response["status"])


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("keys")
    pair = CertificateAuthority.create("keys").key_pair()  # creating and reading ECDSA keys is much faster than RSA
    (directory / "sa.key").write_bytes(pair.key)
    (directory / "sa.pub").write_bytes(pair.certificate)
    return directory


@pytest.fixture
def cluster(objects: MemoryObjects, keys: Path) -> Cluster:
    return Cluster(objects, keys)


BOUND = {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "uid-p"}}


class TestServiceAccountTokens:
    async def test_bound_token_has_all_claims(self, cluster: Cluster) -> None:
        response = await cluster.request({**BOUND, "expirationSeconds": 600})
        assert response["status"]["expirationTimestamp"] == timestamps.format(START + 600)
        user = await cluster.chain.authenticate(bearer(response["status"]["token"]))
        assert user is not None
        assert user.name == "system:serviceaccount:web:app"
        assert user.uid == "uid-app"
        assert user.groups == ("system:serviceaccounts", "system:serviceaccounts:web", "system:authenticated")
        prefix = "authentication.kubernetes.io/"
        assert user.extra[f"{prefix}pod-name"] == ("p",)
        assert user.extra[f"{prefix}node-name"] == ("n1",)
        assert user.extra[f"{prefix}node-uid"] == ("uid-n1",)
        assert user.extra[f"{prefix}credential-id"][0].startswith("JTI=")

    async def test_token_expires_with_time_pod_or_account(self, cluster: Cluster, clock: ManualClock) -> None:
        token = (await cluster.request({**BOUND, "expirationSeconds": 600}))["status"]["token"]
        clock.advance(600 + 61)
        assert (await cluster.review(token))["error"] == "[invalid bearer token, the token has expired]"
        token = (await cluster.request(BOUND))["status"]["token"]
        await cluster.objects.delete(info("pods"), "web", "p")
        assert "pods p (uid-p) was deleted" in (await cluster.review(token))["error"]
        token = (await cluster.request({}))["status"]["token"]
        cluster.objects.put("serviceaccounts", "app", "web", metadata={"uid": "another"})
        assert "serviceaccounts app (uid-app) was deleted" in (await cluster.review(token))["error"]

    async def test_what_the_author_of_a_review_says_of_the_user_stays_without_another(self, cluster: Cluster) -> None:
        response = await cluster.review("x", authenticated=True, user={"username": "me"})
        assert response == {"user": {"username": "me"}, "error": "invalid bearer token"}
        token = (await cluster.request(BOUND))["status"]["token"]
        response = await cluster.review(token, user={"username": "me"})
        assert response["user"]["username"] == "system:serviceaccount:web:app"

    async def test_a_pod_that_the_cache_has_not_seen_yet(self, cluster: Cluster) -> None:
        token = (await cluster.request(BOUND))["status"]["token"]
        cluster.objects.hidden = {"p", "app"}
        assert (await cluster.review(token))["authenticated"]

    async def test_audiences(self, cluster: Cluster) -> None:
        token = (await cluster.request({"audiences": ["vault"]}))["status"]["token"]
        assert (await expect_rejection(cluster.chain, bearer(token))).code == 401
        status = await cluster.review(token, "vault", "other")
        assert status["audiences"] == ["vault"]
        assert status["user"]["username"] == "system:serviceaccount:web:app"
        token = (await cluster.request({"audiences": ["db", "vault", "db"]}))["status"]["token"]
        assert (await cluster.review(token, "vault", "db"))["audiences"] == ["vault", "db"]

    async def test_tokens_that_pods_mount_live_a_year_and_warn(
        self, cluster: Cluster, clock: ManualClock, caplog: pytest.LogCaptureFixture
    ) -> None:
        response = await cluster.request({**BOUND, "expirationSeconds": 3607})
        claims = jwt.parse(response["status"]["token"])
        assert claims is not None
        assert claims.claims["exp"] - claims.claims["iat"] == 365 * 86400
        assert claims.claims["kubernetes.io"]["warnafter"] == START + 3607
        assert response["status"]["expirationTimestamp"] == timestamps.format(START + 3607)
        with caplog.at_level(logging.INFO):
            await cluster.chain.authenticate(bearer(response["status"]["token"]))
            assert not caplog.messages
            clock.advance(3617)
            await cluster.chain.authenticate(bearer(response["status"]["token"]))
        assert "web/app uses a stale token, past its refresh time by 10 s" in caplog.text

    @pytest.mark.parametrize(
        ("spec", "code", "text"),
        [
            ({"expirationSeconds": 599}, 422, "may not specify a duration less than 10 minutes"),
            ({"attestations": {"a": ["b"]}}, 422, "may only be specified with a webhook bound object reference"),
            ({"boundObjectRef": {"apiVersion": "v1", "kind": "ConfigMap", "name": "x"}}, 400, "cannot bind token to"),
            ({"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "x"}}, 404, 'pods "x" not found'),
            ({"boundObjectRef": {"kind": "Pod", "name": "x"}}, 404, 'pods "x" not found'),
            (
                {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "old"}},
                409,
                "the UID in the bound object reference (old) does not match",
            ),
        ],
    )
    async def test_requests_that_are_wrong(self, cluster: Cluster, spec: dict[str, Any], code: int, text: str) -> None:
        with pytest.raises(StatusError) as caught:
            await cluster.request(spec)
        assert caught.value.code == code
        assert text in caught.value.message

    async def test_token_of_other_key_is_rejected(self, cluster: Cluster, tmp_path: Path) -> None:
        (tmp_path / "other.key").write_bytes(generate_signing_key_pair()[0])
        token = (await cluster.request({}))["status"]["token"]
        parsed = jwt.parse(token)
        assert parsed is not None
        forged = jwt.sign(parsed.claims, jwt.load_private_key(tmp_path / "other.key"))
        assert (await cluster.review(forged))["error"] == "[invalid bearer token, invalid signature]"
        header = pyjwt.utils.base64url_encode(b'{"alg":"none"}').decode()
        unsigned = ".".join([header, token.split(".")[1], ""])
        assert (await cluster.review(unsigned))["error"] == "[invalid bearer token, invalid signature]"

    @pytest.mark.parametrize("payload", [b'{"iss":["a"]}', b'{"iss":1}', b"[]", b"{", b"[" * 100_000, b"\xff"])
    async def test_foreign_token_is_rejected(self, cluster: Cluster, payload: bytes) -> None:
        segments = [pyjwt.utils.base64url_encode(part).decode() for part in (b'{"alg":"ES256"}', payload, b"x")]
        assert (await expect_rejection(cluster.chain, bearer(".".join(segments)))).code == 401

    async def test_a_token_kept_in_a_secret(self, cluster: Cluster) -> None:
        prefix = "kubernetes.io/serviceaccount/"
        token = jwt.sign(
            {
                "iss": "kubernetes/serviceaccount",
                f"{prefix}namespace": "web",
                f"{prefix}secret.name": "app-token",
                f"{prefix}service-account.name": "app",
                f"{prefix}service-account.uid": "uid-app",
                "sub": "system:serviceaccount:web:app",
            },
            cluster.key,
        )
        assert (await cluster.review(token))["error"] == "[invalid bearer token, Token has been invalidated]"
        data = {"token": base64.b64encode(token.encode()).decode()}
        secret = cluster.objects.put("secrets", "app-token", "web", data=data)
        user = await cluster.chain.authenticate(bearer(token))
        assert user is not None
        assert user.name == "system:serviceaccount:web:app"
        stored = await cluster.objects.get_latest(info("secrets"), "web", "app-token")
        assert stored is not None
        assert stored["metadata"]["labels"] == {"kubernetes.io/legacy-token-last-used": "2023-11-14"}
        cluster.objects.put("secrets", "app-token", "web", data={"token": secret["data"]["token"][:-8]})
        assert (await cluster.review(token))["error"] == "[invalid bearer token, Token does not match server's copy]"

    async def test_documents_let_others_verify(self, cluster: Cluster) -> None:
        configuration = json.loads(cluster.tokens.documents["/.well-known/openid-configuration"].body)
        assert configuration["issuer"] == ISSUER
        assert configuration["jwks_uri"] == "https://10.0.0.1:6443/openid/v1/jwks"
        document = cluster.tokens.documents["/openid/v1/jwks"]
        assert document.content_type == "application/jwk-set+json"
        token = (await cluster.request({}))["status"]["token"]
        key = pyjwt.PyJWKSet.from_json(document.body.decode()).keys[0]
        claims = pyjwt.decode(token, key, algorithms=["ES256"], audience=ISSUER, options={"verify_exp": False})
        assert claims["sub"] == "system:serviceaccount:web:app"


def test_rsa_keys_sign_too(tmp_path: Path) -> None:
    private, public = generate_signing_key_pair()
    (tmp_path / "sa.key").write_bytes(private)
    (tmp_path / "sa.pub").write_bytes(public)
    token = jwt.parse(jwt.sign({"sub": "x"}, jwt.load_private_key(tmp_path / "sa.key")))
    assert token is not None
    assert token.header["alg"] == "RS256"
    assert jwt.is_signed_by_any(token, jwt.load_public_keys(tmp_path / "sa.pub"))


class Granting:
    """Allows the listed requests."""

    def __init__(self, *allowed: tuple[str, str]) -> None:
        self.allowed = allowed

    async def authorize(self, attributes: AuthorizationAttributes) -> tuple[AccessDecision, str]:
        is_allowed = (attributes.resource, attributes.name) in self.allowed
        return (AccessDecision.ALLOW if is_allowed else AccessDecision.NO_OPINION), ""


class Verbs:
    """Allows these requests, whatever they concern."""

    def __init__(self, *allowed: str) -> None:
        self._allowed = allowed
        self.asked: list[AuthorizationAttributes] = []

    async def authorize(self, attributes: AuthorizationAttributes) -> tuple[AccessDecision, str]:
        self.asked.append(attributes)
        return (AccessDecision.ALLOW if attributes.verb in self._allowed else AccessDecision.NO_OPINION), ""


LISTING = AuthorizationAttributes(User("admin"), "list", version="v1", resource="pods", namespace="a")


class TestImpersonation:
    async def test_each_impersonated_attribute_needs_permission(self) -> None:
        headers = {"impersonate-user": "jane", "impersonate-group": "dev\nops", "impersonate-extra-team": "a"}
        allowed = Granting(("users", "jane"), ("groups", "dev"), ("groups", "ops"), ("userextras", "a"))
        user, _ = await impersonate(LISTING, headers, allowed)
        assert user == User("jane", ("dev", "ops", "system:authenticated"), "", {"team": ("a",)})
        with pytest.raises(StatusError) as caught:
            await impersonate(LISTING, headers, Granting(("users", "jane"), ("groups", "dev")))
        assert caught.value.message == (
            'pods is forbidden: User "admin" cannot impersonate-on:user-info:list resource "pods" in API group "" '
            'in the namespace "a"'
        )

    @pytest.mark.parametrize("missing", ["jane", "42", "dev", "ops", "a", "b"])
    async def test_one_missing_permission_denies_the_request(self, missing: str) -> None:
        headers = {
            "impersonate-user": "jane",
            "impersonate-uid": "42",
            "impersonate-group": "dev\nops",
            "impersonate-extra-team": "a\nb",
        }
        names = {"users": ["jane"], "uids": ["42"], "groups": ["dev", "ops"], "userextras": ["a", "b"]}
        needed = [(resource, name) for resource in names for name in names[resource]]
        await impersonate(LISTING, headers, Granting(*needed))
        with pytest.raises(StatusError, match="forbidden"):
            await impersonate(LISTING, headers, Granting(*(grant for grant in needed if grant[1] != missing)))

    async def test_a_service_account_brings_its_groups(self) -> None:
        # If there are several headers, the first one counts.
        headers = {"impersonate-user": "system:serviceaccount:web:app\nadmin"}
        user, _ = await impersonate(LISTING, headers, Granting(("serviceaccounts", "app")))
        assert user.groups == ("system:serviceaccounts", "system:serviceaccounts:web", "system:authenticated")

    async def test_groups_alone_mean_nothing(self) -> None:
        with pytest.raises(StatusError) as caught:
            await impersonate(LISTING, {"impersonate-group": "dev"}, Granting())
        assert caught.value.code == 400

    async def test_without_headers_nothing_changes(self) -> None:
        assert await impersonate(LISTING, {"accept": "*/*"}, Granting()) == (LISTING.user, "")

    async def test_impersonation_permission_is_per_verb(self) -> None:
        headers = {"impersonate-user": "jane", "impersonate-group": "dev"}
        permissions = Verbs("impersonate:user-info", "impersonate-on:user-info:list")
        user = User("jane", ("dev", "system:authenticated"))
        assert await impersonate(LISTING, headers, permissions) == (user, "impersonate:user-info")
        for refused in (replace(LISTING, verb="delete"), headers | {"impersonate-group": "system:masters"}):
            request, sent = (refused, headers) if isinstance(refused, AuthorizationAttributes) else (LISTING, refused)
            with pytest.raises(StatusError):
                await impersonate(request, sent, permissions)

    async def test_node_group_is_added_except_with_legacy_permission(self) -> None:
        headers = {"impersonate-user": "system:node:n1"}
        permissions = Verbs("impersonate:arbitrary-node", "impersonate-on:arbitrary-node:list")
        user, _ = await impersonate(LISTING, headers, permissions)
        assert user.groups == ("system:nodes", "system:authenticated")
        user, _ = await impersonate(LISTING, headers, Verbs("impersonate"))
        assert user.groups == ("system:authenticated",)

    async def test_an_agent_may_be_let_act_as_the_node_it_runs_on(self) -> None:
        permissions = Verbs("impersonate:associated-node", "impersonate-on:associated-node:list")
        extra = {"authentication.kubernetes.io/node-name": ("n1",)}
        request = replace(LISTING, user=User("system:serviceaccount:a:agent", extra=extra))
        user, _ = await impersonate(request, {"impersonate-user": "system:node:n1"}, permissions)
        assert user.name == "system:node:n1"
        assert permissions.asked[-1].name == "*"
        with pytest.raises(StatusError):
            await impersonate(request, {"impersonate-user": "system:node:n2"}, permissions)

    async def test_denial_names_narrowest_missing_permission(self) -> None:
        with pytest.raises(StatusError) as caught:
            await impersonate(LISTING, {"impersonate-user": "jane"}, Verbs())
        assert caught.value.message == (
            'pods is forbidden: User "admin" cannot impersonate-on:user-info:list resource "pods" in API group "" '
            'in the namespace "a"'
        )


async def test_anonymous_access_is_not_cached_across_paths() -> None:
    chain = RequestAuthenticator([], UnionTokenAuthenticator([]), anonymous_paths=frozenset({"/healthz"}))
    remembered = CachingAuthenticator(chain, ManualClock())
    headers = {"authorization": "Basic eDp5"}
    assert await remembered.authenticate(Credentials(headers, path="/healthz")) is ANONYMOUS
    with pytest.raises(StatusError):
        await remembered.authenticate(Credentials(headers, path="/api"))
