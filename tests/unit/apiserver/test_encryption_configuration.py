"""Errors in the file of `--encryption-provider-config`: what is rejected, and which place the message names."""

from __future__ import annotations

import base64
import json
from typing import Any

import pytest

from apiserver.encryption import configuration

GOOD, SHORT = (base64.b64encode(b"k" * size).decode() for size in (32, 5))
IDENTITY: dict[str, Any] = {"identity": {}}


def aes(secret: str = GOOD, name: str = "a") -> dict[str, Any]:
    return {"aescbc": {"keys": [{"name": name, "secret": secret}]}}


def kms(**changed: Any) -> dict[str, Any]:
    return {"kms": {"apiVersion": "v2", "name": "a", "endpoint": "unix:///nowhere", **changed}}


def parse(*entries: dict[str, Any]) -> configuration.EncryptionConfiguration:
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
    return configuration.parse(json.dumps({**head, "resources": entries}).encode())


def message(*entries: dict[str, Any]) -> str:
    with pytest.raises(ValueError) as caught:
        parse(*entries)
    return str(caught.value)


@pytest.mark.parametrize(
    ("providers", "expected"),
    [
        ([], ": "),
        ([aes(SHORT)], "[0].aescbc: the secret of a has 5 bytes"),
        ([aes("%%%")], "[0].aescbc: "),
        ([aes(name="")], "[0].aescbc.keys[0].name: "),
        ([aes("")], "[0].aescbc: the secret of a has 0 bytes"),
        ([{"aesgcm": {"keys": []}}], "[0].aesgcm.keys: "),
        ([{"secretbox": aes(base64.b64encode(b"k" * 16).decode())["aescbc"]}], "[0].secretbox: the secret of a has 16"),
        ([kms(name="a:b")], "[0].kms.name: "),
        ([kms(name="")], "[0].kms.name: "),
        ([kms(apiVersion="v1")], "[0].kms: KMS v1 is deprecated and not supported here: use apiVersion v2"),
        ([kms(endpoint="tcp://1.2.3.4:5")], "[0].kms.endpoint: "),
        ([kms(timeout="-1s")], "[0].kms: timeout should be a positive value"),
    ],
)
def test_providers(providers: list[dict[str, Any]], expected: str) -> None:
    error_message = message({"resources": ["secrets"], "providers": providers})
    assert error_message.startswith(f"resources[0].providers{expected}")


@pytest.mark.parametrize(
    ("resources", "expected"),
    [
        ([], ".resources: "),
        (["Secrets"], ': "Secrets" cannot be encrypted'),
        (["*"], ': "*" cannot be encrypted; use *.* for all resources'),
        (["events.events.k8s.io"], ": events.events.k8s.io are stored as events of the core group"),
        (["pods.extensions"], ': "pods.extensions" cannot be encrypted'),
        (["pods.*"], ': "pods.*": encrypting the same resource across groups is not supported'),
        (["secrets", "*."], ": resources of the same list must not overlap"),
        (["secrets", "secrets"], ": resources of the same list must not overlap"),
    ],
)
def test_resources(resources: list[str], expected: str) -> None:
    assert message({"resources": resources, "providers": [IDENTITY]}).startswith(f"resources[0]{expected}")


def test_the_whole_file() -> None:
    assert message().startswith("resources: ")
    entry = {"resources": ["secrets"], "providers": [IDENTITY]}
    assert message({**entry, "foo": 1}) == 'strict decoding error: unknown field "resources[0].foo"'
    everything = {"resources": ["*.*"], "providers": [IDENTITY]}
    assert message(everything, entry) == 'resource "secrets" is masked by earlier rule "*.*"'
    assert "must be unique" in message({"resources": ["secrets"], "providers": [kms(), kms()]})
    with pytest.raises(ValueError, match='no kind "Secret" is registered for version "v1"'):
        configuration.parse(b"kind: Secret\napiVersion: v1\n")


def test_messages_never_show_keys() -> None:
    """Not even if an element has two providers, where upstream quotes the element."""
    both = message({"resources": ["secrets"], "providers": [aes() | IDENTITY]})
    assert "exactly one provider" in both
    assert GOOD not in both
    assert GOOD not in repr(parse({"resources": ["secrets"], "providers": [aes()]}))
