"""Health checks with upstream's messages, and the permissions to read the other pages."""

import json
from typing import Any

import httpx
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery import errors
from apimachinery.user import User
from component_base.pki import CertificateAuthority, subject_name
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from serving.client_ca import CONFIG_MAP, ClusterClientCas
from serving.client_certificates import CREDENTIAL_ID
from serving.delegated_auth import AuthorizationUnavailableError, DelegatedAuth, ResourceAttributes
from serving.health import HealthApp
from tests.support.manual_clock import ManualClock


class Reviews(httpx.AsyncBaseTransport):
    """An apiserver that knows one token and allows one user."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.down = False

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        if self.down:
            raise httpx.ConnectError("down")
        self.asked.append(request.url.path.rpartition("/")[2])
        body: Any = json.loads(request.content)
        if request.url.path.endswith("tokenreviews"):
            known = body["spec"]["token"] == "good"
            user = {"username": "ann", "groups": ["devs"]} if known else {}
            return httpx.Response(201, json={"status": {"authenticated": known, "user": user}})
        return httpx.Response(201, json={"status": {"allowed": body["spec"]["user"] == "ann"}})


@pytest.fixture
def reviews() -> Reviews:
    return Reviews()


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def auth(reviews: Reviews, clock: ManualClock) -> DelegatedAuth:
    return DelegatedAuth(RestClient(KubeConfig("http://memory"), transport=reviews), clock)


async def send_request(app: Any, path: str, token: str = "") -> httpx.Response:
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://x") as client:
        return await client.get(path, headers=headers)


async def test_health_by_check() -> None:
    app = HealthApp()
    assert (await send_request(app, "/readyz")).text == "ok"
    assert (await send_request(app, "/readyz/ping")).text == "ok"
    assert (await send_request(app, "/readyz/nothing")).status_code == 404
    assert (await send_request(app, "/livez?verbose")).text == "[+]ping ok\nlivez check passed\n"
    assert 'kubernetes_healthcheck{name="ping",type="readyz"} 1\n' in (await send_request(app, "/metrics/slis")).text


async def test_metrics_require_authorization(auth: DelegatedAuth) -> None:
    app = HealthApp(auth)
    assert (await send_request(app, "/healthz")).status_code == 200, "health is for everybody"
    assert (await send_request(app, "/metrics")).status_code == 403
    assert (await send_request(app, "/metrics", "bad")).status_code == 401
    assert "# HELP" in (await send_request(app, "/metrics", "good")).text


class Things:
    """A part of the application with one path."""

    prefixes: tuple[str, ...] = ("/apis",)

    def attributes(self, verb: str, path: str) -> ResourceAttributes:
        return ResourceAttributes(verb, "things")

    async def handle(self, method: str, path: str, query: Any, accept: str) -> Any:
        if path != "/apis/things":
            raise errors.path_not_found()
        return {"method": method, "query": query, "accept": accept}


async def test_api_is_served_alongside_health(auth: DelegatedAuth) -> None:
    app = HealthApp(auth, Things())
    assert (await send_request(app, "/apis/things")).status_code == 403
    response = await send_request(app, "/apis/things?a=b", "good")
    assert response.json() == {"method": "GET", "query": {"a": "b"}, "accept": "*/*"}
    missing = await send_request(app, "/apis/other", "good")
    assert (missing.status_code, missing.json()["reason"]) == (404, "NotFound")


async def test_reviews_are_cached(auth: DelegatedAuth, reviews: Reviews, clock: ManualClock) -> None:
    question = ResourceAttributes("get", "nodes", "proxy", "n1")
    for _ in range(3):
        user = await auth.authenticate({"authorization": "Bearer good"}, None)
        assert user == User("ann", ("devs",))
        assert (await auth.authorize(user, question))[0]
    assert reviews.asked == ["tokenreviews", "subjectaccessreviews"]
    clock.advance(301)
    await auth.authenticate({"authorization": "Bearer good"}, None)
    assert reviews.asked[-1] == "tokenreviews"


async def test_new_clients_are_denied_without_apiserver(auth: DelegatedAuth, reviews: Reviews) -> None:
    reviews.down = True
    assert await auth.authenticate({"authorization": "Bearer good"}, None) is None
    with pytest.raises(AuthorizationUnavailableError):
        await auth.authorize(User("ann"), ResourceAttributes("get", "nodes"))
    rejected = await send_request(HealthApp(auth), "/metrics")
    assert rejected.status_code == 500, "no 403: the user may have the right"
    assert (await auth.authorize(User("root", ("system:masters",)), ResourceAttributes("get", "nodes")))[0]
    with pytest.raises(AuthorizationUnavailableError):  # the admin.conf of an earlier version may have been revoked
        await auth.authorize(User("kubernetes-admin", ("system:masters",)), ResourceAttributes("get", "nodes"))


async def test_a_token_is_no_credential_where_tokens_are_not_taken(reviews: Reviews, clock: ManualClock) -> None:
    client = RestClient(KubeConfig("http://memory"), transport=reviews)
    headers = {"authorization": "Bearer good"}
    assert await DelegatedAuth(client, clock, anonymous=False, tokens=False).authenticate(headers, None) is None
    anonymous = await DelegatedAuth(client, clock, tokens=False).authenticate(headers, None)
    assert anonymous is not None
    assert anonymous.name == "system:anonymous"


def published(clients: CertificateAuthority, proxies: CertificateAuthority) -> dict[str, str]:
    """The ConfigMap extension-apiserver-authentication, as the apiserver writes it."""
    return {
        "client-ca-file": clients.certificate_pem.decode(),
        "requestheader-client-ca-file": proxies.certificate_pem.decode(),
        "requestheader-allowed-names": '["front-proxy-client"]',
        "requestheader-username-headers": '["X-Remote-User"]',
        "requestheader-uid-headers": '["X-Remote-Uid"]',
        "requestheader-group-headers": '["X-Remote-Group"]',
        "requestheader-extra-headers-prefix": '["X-Remote-Extra-"]',
    }


async def test_clients_of_the_apiserver_are_known_by_their_certificates() -> None:
    clock = ManualClock(1_800_000_000.0)
    clients, proxies = (CertificateAuthority.create(name, clock=clock) for name in ("clients", "proxies"))

    def answer(request: httpx.Request) -> httpx.Response:
        assert request.url.path == CONFIG_MAP
        return httpx.Response(200, json={"data": published(clients, proxies)})

    client = RestClient(KubeConfig("http://memory"), transport=httpx.MockTransport(answer))
    trust = ClusterClientCas(client, clock)
    assert clients.certificate_pem != trust.files[0].read_bytes()
    await trust.refresh()
    assert [file.read_bytes() for file in trust.files] == [clients.certificate_pem, proxies.certificate_pem]

    async def who(authority: CertificateAuthority, name: str, **headers: str) -> User | None:
        organization = x509.NameAttribute(x509.NameOID.ORGANIZATION_NAME, "devs")
        subject = subject_name(name, ["devs"]) if name else x509.Name([organization])
        pem = authority.sign(ec.generate_private_key(ec.SECP256R1()).public_key(), subject)
        der = x509.load_pem_x509_certificate(pem).public_bytes(serialization.Encoding.DER)
        sent = {key.replace("_", "-"): value for key, value in headers.items()}
        return await DelegatedAuth(client, clock, cert_authenticator=trust.authenticate).authenticate(sent, der)

    ann = await who(clients, "ann", x_remote_user="root")
    assert ann is not None
    assert (ann.name, ann.groups, list(ann.extra)) == ("ann", ("devs", "system:authenticated"), [CREDENTIAL_ID])
    named = {"x_remote_user": "bob", "x_remote_uid": "7", "x_remote_group": "a\nb", "x_remote_extra_k": "v"}
    behind = await who(proxies, "front-proxy-client", **named)
    assert behind == User("bob", ("a", "b", "system:authenticated"), "7", {"k": ("v",)})
    assert await who(proxies, "another", x_remote_user="bob") is None
    assert await who(proxies, "front-proxy-client") is None
    assert await who(clients, "") is None, "as for the apiserver, groups without a name are nobody"
    assert await who(CertificateAuthority.create("clients", clock=clock), "ann") is None


async def test_unknown_certificate_is_rejected_unless_token_is_sent(auth: DelegatedAuth) -> None:
    der = x509.load_pem_x509_certificate(CertificateAuthority.create("x").certificate_pem)
    shown = der.public_bytes(serialization.Encoding.DER)
    assert await auth.authenticate({}, shown) is None
    assert await auth.authenticate({"authorization": "Bearer good"}, shown) == User("ann", ("devs",))
