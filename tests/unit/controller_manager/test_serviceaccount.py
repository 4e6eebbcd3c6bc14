"""ServiceAccounts, tokens and the root certificate in every namespace."""

import base64
import json
from typing import Any, cast

import jwt
import pytest
from cryptography.hazmat.primitives import serialization

from apimachinery import timestamps
from component_base.jwt import PrivateKey
from component_base.pki import generate_signing_key_pair
from component_base.rng import seeded
from controller_manager.certificates.root_ca import CONFIG_MAP_NAME, RootCaPublisher
from controller_manager.serviceaccount.tokens import (
    ACCOUNT_NAME_ANNOTATION,
    ACCOUNT_UID_ANNOTATION,
    TOKEN_TYPE,
    ServiceAccountsController,
    TokensController,
)
from kubeclient.reconcile_plan import Plan
from tests.unit.controller_manager.caches import NOW, THEN, Caches, creates, deletes, patches

NAMESPACES, ACCOUNTS, SECRETS = "/api/v1/namespaces", "/api/v1/serviceaccounts", "/api/v1/secrets"
PRIVATE, PUBLIC = generate_signing_key_pair()
KEY = cast(PrivateKey, serialization.load_pem_private_key(PRIVATE, None))


def account(name: str = "default") -> dict[str, Any]:
    return {"metadata": {"name": name, "namespace": "x"}}


def secret(name: str, **data: str) -> dict[str, Any]:
    annotations = {ACCOUNT_NAME_ANNOTATION: "default", ACCOUNT_UID_ANNOTATION: "uid-default"}
    meta = {"name": name, "namespace": "x", "annotations": annotations}
    return {"metadata": meta, "type": TOKEN_TYPE, "data": data}


@pytest.fixture
def caches() -> Caches:
    return Caches()


@pytest.fixture
def tokens(caches: Caches) -> TokensController:
    return TokensController(caches.informers, caches.api.client(), KEY, b"ROOT", seeded(1), "x/default")


def test_every_namespace_gets_a_default_account(caches: Caches) -> None:
    controller = ServiceAccountsController(caches.informers)
    caches.put(NAMESPACES, {"metadata": {"name": "x"}})
    (created,) = creates(controller.reconcile("x", NOW))
    assert created.body["metadata"] == {"name": "default", "namespace": "x"}
    caches.put(ACCOUNTS, account())
    assert controller.reconcile("x", NOW).is_empty
    caches.put(NAMESPACES, {"metadata": {"name": "y", "deletionTimestamp": THEN}})
    assert controller.reconcile("y", NOW).is_empty


def test_the_default_account_gets_a_token_that_names_it(caches: Caches, tokens: TokensController) -> None:
    caches.put(ACCOUNTS, account())
    (created,) = creates(tokens.reconcile("x/default", NOW))
    name = created.body["metadata"]["name"]
    assert name.startswith("default-token-")
    data = {key: base64.b64decode(value) for key, value in created.body["data"].items()}
    assert (data["ca.crt"], data["namespace"]) == (b"ROOT", b"x")
    claims = jwt.decode(data["token"], PUBLIC, ["RS256"])
    assert claims["sub"] == "system:serviceaccount:x:default"
    assert claims["kubernetes.io/serviceaccount/secret.name"] == name
    assert claims["kubernetes.io/serviceaccount/service-account.uid"] == "uid-default"
    caches.put(SECRETS, created.body)
    assert tokens.reconcile("x/default", NOW).is_empty


def test_other_namespaces_get_no_token_and_keep_an_existing_one(caches: Caches) -> None:
    tokens = TokensController(caches.informers, caches.api.client(), KEY, b"ROOT", seeded(1), "kube-system/default")
    caches.put(ACCOUNTS, {"metadata": {"name": "default", "namespace": "kube-system"}})
    caches.put(ACCOUNTS, account())
    assert creates(tokens.reconcile("kube-system/default", NOW))
    assert tokens.reconcile("x/default", NOW).is_empty
    caches.put(SECRETS, secret("default-token-abcde", token="dA=="))
    assert not deletes(tokens.reconcile("x/default", NOW))


def test_a_new_secret_may_be_seen_before_its_account(caches: Caches, tokens: TokensController) -> None:
    created = secret("early")
    created["metadata"]["creationTimestamp"] = timestamps.format(NOW)
    caches.put(SECRETS, created)
    assert tokens.reconcile("x/default", NOW + 1) == Plan([[]], requeue_after=9)
    assert deletes(tokens.reconcile("x/default", NOW + 10)) == ["early"]
    caches.put(ACCOUNTS, account())
    assert patches(tokens.reconcile("x/default", NOW + 1))


def test_other_accounts_get_none_unasked_but_have_theirs_filled(caches: Caches, tokens: TokensController) -> None:
    caches.put(ACCOUNTS, account("robot"))
    assert tokens.reconcile("x/robot", NOW).is_empty
    caches.put(ACCOUNTS, account())
    without = TokensController(caches.informers, caches.api.client(), KEY, b"ROOT", seeded(1), auto_token_account="")
    assert without.reconcile("x/default", NOW).is_empty
    expected = secret("robot-token")
    expected["metadata"]["annotations"] = {ACCOUNT_NAME_ANNOTATION: "robot"}
    caches.put(SECRETS, expected)
    (patch,) = patches(tokens.reconcile("x/robot", NOW))
    assert set(patch.body["data"]) == {"ca.crt", "namespace", "token"}
    assert patch.body["metadata"]["annotations"] == {ACCOUNT_UID_ANNOTATION: "uid-robot"}


def test_tokens_are_deleted_with_account(caches: Caches, tokens: TokensController) -> None:
    caches.put(SECRETS, secret("left", token="dA=="))
    assert deletes(tokens.reconcile("x/default", NOW)) == ["left"]
    remade = account()
    remade["metadata"]["uid"] = "another"
    caches.put(ACCOUNTS, remade)
    plan = tokens.reconcile("x/default", NOW)
    assert deletes(plan) == ["left"], "an account made again is another one"
    assert len(creates(plan)) == 1


@pytest.mark.parametrize("shows_earlier", [False, True])
async def test_a_token_stays_if_only_the_watch_does_not_show_its_account(
    caches: Caches, tokens: TokensController, shows_earlier: bool
) -> None:
    path = "/api/v1/namespaces/x/serviceaccounts/default"
    if shows_earlier:
        caches.put(ACCOUNTS, {"metadata": {**account()["metadata"], "uid": "earlier"}})
    caches.api.put(path, {"metadata": {**account()["metadata"], "uid": "uid-default"}})
    caches.api.put(f"{path}-too", {"metadata": {"name": "default-too", "uid": "other"}})
    caches.put(SECRETS, secret("token"))
    await tokens.prepare("x/default")
    plan = tokens.reconcile("x/default", NOW)
    assert not deletes(plan)
    assert plan.requeue_after, "the watch may miss the whole life of that account"
    caches.api.remove(path)
    await tokens.prepare("x/default")
    assert deletes(tokens.reconcile("x/default", NOW)) == ["token"]


def test_an_account_forgets_deleted_tokens(caches: Caches, tokens: TokensController) -> None:
    tokens.watch(lambda key: None)
    caches.put(ACCOUNTS, account("robot"))
    one = secret("token")
    one["metadata"]["annotations"] = {ACCOUNT_NAME_ANNOTATION: "robot"}
    caches.put(SECRETS, one)
    caches.drop(SECRETS, one)
    (patch,) = patches(tokens.reconcile("x/robot", NOW))
    assert patch.body == {"secrets": [{"$patch": "delete", "name": "token"}]}
    assert tokens.reconcile("x/robot", NOW).is_empty


def test_a_new_root_certificate_reaches_old_tokens(caches: Caches, tokens: TokensController) -> None:
    caches.put(ACCOUNTS, account())
    caches.put(SECRETS, secret("old", **{"token": "dA==", "namespace": "eA==", "ca.crt": "b2xk"}))
    (patch,) = patches(tokens.reconcile("x/default", NOW))
    assert base64.b64decode(patch.body["data"]["ca.crt"]) == b"ROOT"
    assert "token" not in patch.body["data"], "a token in use stays"


def test_the_root_certificate_is_published_and_kept(caches: Caches) -> None:
    controller = RootCaPublisher(caches.informers, "PEM")
    caches.put(NAMESPACES, {"metadata": {"name": "x"}})
    (created,) = creates(controller.reconcile("x", NOW))
    assert (created.body["metadata"]["name"], created.body["data"]) == (CONFIG_MAP_NAME, {"ca.crt": "PEM"})
    caches.put("/api/v1/configmaps", created.body)
    assert controller.reconcile("x", NOW).is_empty
    caches.put("/api/v1/configmaps", {**created.body, "data": {"ca.crt": "forged", "more": "x"}})
    (patch,) = patches(controller.reconcile("x", NOW))
    assert json.dumps(patch.body["data"]) == '{"ca.crt": "PEM", "more": null}'
