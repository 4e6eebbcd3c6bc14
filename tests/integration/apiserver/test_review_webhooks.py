"""Webhooks for authentication and authorisation, called over real HTTPS."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from apimachinery import Obj
from apimachinery.errors import StatusError
from apiserver.admission.chain import AdmissionChain
from apiserver.authn.chain import InvalidTokenError
from apiserver.authn.opaque_tokens import TokenWebhook
from apiserver.authz.webhook import WebhookAuthorizer
from apiserver.interfaces import AccessDecision, AdmissionRequest, AuthorizationAttributes, AuthorizerError, User
from apiserver.webhooks.kubeconfig_client import ReviewClient
from component_base.ttl_cache import TtlCache
from tests.integration.https_server import HttpsServer, Request, StubResponse
from tests.integration.ports import free_port
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import MemoryObjects
from tests.unit.apiserver.test_admission import request
from tests.unit.apiserver.test_admission_configuration import configured

READ = AuthorizationAttributes(
    User("jane", ("g",), "7", {"k": ("v",)}), "get", "", "apps", "v1", "deployments", "scale", "ns", "d"
)


def decide(request: Request) -> StubResponse:
    review = request.object
    spec = review["spec"]
    if review["kind"] == "TokenReview":
        user = {"username": "jane", "uid": "7", "groups": ["g"], "extra": {"k": ["v"]}}
        status: Obj = {"authenticated": True, "user": user, "audiences": ["api"]}
        if spec["token"] != "good":
            status = {"authenticated": False, "error": "never heard of it"}
    elif spec.get("nonResourceAttributes"):
        status = {"denied": True, "allowed": False, "reason": "no paths"}
    else:
        status = {"allowed": spec["resourceAttributes"]["verb"] == "get", "reason": "because"}
    return StubResponse(200, {**review, "status": status})


@pytest.fixture
def server() -> Iterator[HttpsServer]:
    with HttpsServer(decide) as running:
        yield running


def kubeconfig(directory: Path, url: str, authority: bytes = b"") -> str:
    cluster = {"server": url}
    if authority:
        cluster["certificate-authority-data"] = base64.b64encode(authority).decode()
    document = {
        "clusters": [{"name": "c", "cluster": cluster}],
        "users": [{"name": "u", "user": {"token": "mine"}}],
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "current-context": "x",
    }
    path = directory / "webhook.conf"
    path.write_text(yaml.safe_dump(document))
    return str(path)


async def test_tokens(tmp_path: Path, server: HttpsServer) -> None:
    clock = ManualClock()
    client = ReviewClient(kubeconfig(tmp_path, f"{server.url}/tokens", server.authority), clock)
    webhook = TokenWebhook(client, "v1", ("api",), clock, 60.0)
    for _ in range(3):
        identity = await webhook.authenticate_token("good", ())
        assert identity is not None
        assert identity.user == User("jane", ("g",), "7", {"k": ("v",)})
        assert identity.audiences == ("api",)
        with pytest.raises(InvalidTokenError, match="never heard of it"):
            await webhook.authenticate_token("bad", ())
    assert len(server.requests) == 2
    requested = server.requests[0]
    assert requested.headers["authorization"] == "Bearer mine"
    assert requested.path == "/tokens"
    assert requested.object == {
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenReview",
        "spec": {"token": "good", "audiences": ["api"]},
    }
    with pytest.raises(InvalidTokenError, match="other audiences"):
        await webhook.authenticate_token("good", ("elsewhere",))
    clock.advance(61.0)
    await webhook.authenticate_token("good", ())
    assert len(server.requests) == 4
    await client.close()


async def test_cached_denial_retains_no_request_frames(tmp_path: Path, server: HttpsServer) -> None:
    """An exception that is raised again gathers the frames of every time."""
    clock, depths = ManualClock(), set()
    client = ReviewClient(kubeconfig(tmp_path, server.url, server.authority), clock)
    webhook = TokenWebhook(client, "v1", (), clock, 60.0)
    for _ in range(3):
        with pytest.raises(InvalidTokenError, match="never heard of it") as caught:
            await webhook.authenticate_token("bad", ())
        depths.add(len(caught.traceback))
    await client.close()
    assert len(depths) == 1


async def test_authorization_webhook(tmp_path: Path, server: HttpsServer) -> None:
    clock = ManualClock()
    client = ReviewClient(kubeconfig(tmp_path, server.url, server.authority), clock)
    authorizer = WebhookAuthorizer(client, "v1beta1", clock, 300.0, 30.0)
    write = AuthorizationAttributes(User("jane"), "create", "", "", "v1", "pods", "", "ns")
    for _ in range(2):
        assert await authorizer.authorize(READ) == (AccessDecision.ALLOW, "because")
        assert await authorizer.authorize(write) == (AccessDecision.NO_OPINION, "because")
        assert await authorizer.authorize(AuthorizationAttributes(User("jane"), "get", "/x")) == (
            AccessDecision.DENY,
            "no paths",
        )
    assert len(server.requests) == 3
    assert server.requests[0].object["spec"] == {
        "user": "jane",
        "group": ["g"],
        "uid": "7",
        "extra": {"k": ["v"]},
        "resourceAttributes": {
            "namespace": "ns",
            "verb": "get",
            "group": "apps",
            "version": "v1",
            "resource": "deployments",
            "subresource": "scale",
            "name": "d",
        },
    }
    clock.advance(31.0)
    await authorizer.authorize(READ)
    await authorizer.authorize(write)
    assert len(server.requests) == 4
    await client.close()


@pytest.mark.parametrize(
    ("status", "more", "said"),
    [
        ({"allowed": "false", "authenticated": "false"}, {}, "Expected `bool`, got `str`"),
        ({"allowed": True, "authenticated": True}, {"kind": "Pod"}, "returned Pod in"),
        ({"allowed": True, "authenticated": True}, {"apiVersion": "other.io/v1"}, "in other.io/v1"),
    ],
)
async def test_malformed_allow_is_not_accepted(tmp_path: Path, status: Obj, more: Obj, said: str) -> None:
    clock = ManualClock()
    with HttpsServer(lambda asked: StubResponse(200, {**asked.object, "status": status, **more})) as server:
        client = ReviewClient(kubeconfig(tmp_path, server.url, server.authority), clock)
        with pytest.raises(AuthorizerError, match=said):
            await WebhookAuthorizer(client, "v1", clock, 300.0, 30.0).authorize(READ)
        with pytest.raises(InvalidTokenError, match=said):
            await TokenWebhook(client, "v1", (), clock, 60.0).authenticate_token("t", ())
        await client.close()


def test_large_reviews_are_not_cached() -> None:
    known: TtlCache[int] = TtlCache(ManualClock())
    known.put({"token": "x" * 10_000}, 1, 60.0)
    assert known.get({"token": "x" * 10_000}) == 1
    assert known.get({"token": "x" * 9_999}) is None
    assert max(map(len, known._entries)) < 100


class NoSleepClock(ManualClock):
    """A clock whose `sleep` returns at once."""

    def __init__(self) -> None:
        super().__init__()
        self.slept: list[float] = []

    async def sleep(self, seconds: float) -> None:
        self.slept.append(seconds)


async def test_a_silent_server(tmp_path: Path) -> None:
    clock = NoSleepClock()
    client = ReviewClient(kubeconfig(tmp_path, f"https://127.0.0.1:{free_port()}"), clock)
    with pytest.raises(AuthorizerError, match="connect: connection refused") as caught:
        await WebhookAuthorizer(client, "v1", clock, 300.0, 30.0).authorize(READ)
    assert caught.value.decision is AccessDecision.NO_OPINION
    with pytest.raises(InvalidTokenError, match="connection refused"):
        await TokenWebhook(client, "v1", (), clock, 60.0).authenticate_token("t", ())
    assert clock.slept == []
    await client.close()


async def test_overloaded_webhook_is_retried(tmp_path: Path) -> None:
    clock = NoSleepClock()
    with HttpsServer(lambda _: StubResponse(503)) as busy:
        client = ReviewClient(kubeconfig(tmp_path, busy.url, busy.authority), clock)
        with pytest.raises(AuthorizerError):
            await WebhookAuthorizer(client, "v1", clock, 300.0, 30.0).authorize(READ)
        assert clock.slept == [0.5, 0.75, 1.125, 1.6875]
        await client.close()


def test_files_that_cannot_be_used(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="does not exist"):
        ReviewClient(str(tmp_path / "none"), ManualClock())


def review(request: Request) -> StubResponse:
    images = [container["image"] for container in request.object["spec"]["containers"]]
    if "lost" in images:
        return StubResponse(400)
    allowed = not any(image.startswith("bad") for image in images)
    status = {"allowed": allowed, "reason": "too old" if "bad-old" in images else "", "auditAnnotations": {"by": "me"}}
    return StubResponse(200, {**request.object, "status": status})


class TestImagePolicy:
    @pytest.fixture
    def server(self) -> Iterator[HttpsServer]:
        with HttpsServer(review) as running:
            yield running

    def plugin(self, directory: Path, server: HttpsServer, **more: object) -> AdmissionChain:
        config = {"kubeConfigFile": kubeconfig(directory, server.url, server.authority), **more}
        return configured(MemoryObjects(), directory, "ImagePolicyWebhook", {"imagePolicy": config})

    def pod(self, *images: str, subresource: str = "", **more: str) -> AdmissionRequest:
        spec = {"containers": [{"image": image} for image in images]}
        spec |= {name: [{"image": image}] for name, image in more.items()}
        annotations = {"my.image-policy.k8s.io/ticket": "1", "other": "2"}
        requested = request("pods", {"metadata": {"name": "p", "annotations": annotations}, "spec": spec})
        requested.subresource = subresource
        return requested

    @pytest.mark.parametrize(
        ("images", "more", "said"),
        [
            (("good",), {}, None),
            (("good", "bad"), {}, "one or more images rejected by webhook backend"),
            (("bad-old",), {}, "image policy webhook backend denied one or more images: too old"),
            (("good",), {"initContainers": "bad"}, "one or more images rejected by webhook backend"),
            (("good",), {"ephemeralContainers": "bad"}, None),
            (("bad",), {"ephemeralContainers": "good", "subresource": "ephemeralcontainers"}, None),
            (("good",), {"ephemeralContainers": "bad", "subresource": "ephemeralcontainers"}, "one or more images"),
        ],
    )
    async def test_the_server_decides(
        self, tmp_path: Path, server: HttpsServer, images: tuple[str, ...], more: dict[str, str], said: str | None
    ) -> None:
        plugin, requested = self.plugin(tmp_path, server), self.pod(*images, **more)
        if said is None:
            await plugin.validate(requested)
        else:
            with pytest.raises(StatusError, match=said) as caught:
                await plugin.validate(requested)
            assert caught.value.code == 403
        assert requested.annotations == {"imagepolicywebhook.image-policy.k8s.io/by": "me"}
        assert server.requests[0].object["spec"]["annotations"] == {"my.image-policy.k8s.io/ticket": "1"}

    async def test_denial_does_not_leak_password(self, tmp_path: Path) -> None:
        with HttpsServer(lambda asked: StubResponse(404, {})) as server:
            url, server.url = server.url, server.url.replace("://", "://me:secret@")
            with pytest.raises(StatusError, match=f"{url}/"):
                await self.plugin(tmp_path, server).validate(self.pod("good"))
        sent = {name.lower(): value for name, value in server.requests[0].headers.items()}
        assert sent["authorization"] == "Basic bWU6c2VjcmV0"

    async def test_responses_are_cached(self, tmp_path: Path, server: HttpsServer) -> None:
        plugin = self.plugin(tmp_path, server, denyTTL=-1)
        for _ in range(2):
            await plugin.validate(self.pod("good"))
            with pytest.raises(StatusError):
                await plugin.validate(self.pod("bad"))
        assert len(server.requests) == 3

    async def test_a_lost_server_lets_pods_pass_only_if_it_should(self, tmp_path: Path, server: HttpsServer) -> None:
        with pytest.raises(StatusError, match=r'pods "p" is forbidden: .* returned HTTP 400 and no review'):
            await self.plugin(tmp_path, server).validate(self.pod("lost"))
        await self.plugin(tmp_path, server, defaultAllow=True).validate(requested := self.pod("lost"))
        assert requested.annotations == {"imagepolicywebhook.image-policy.k8s.io/failed-open": "true"}
