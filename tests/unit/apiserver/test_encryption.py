"""Encryption at rest: upstream's stored form, its configuration file, and its error messages."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from apimachinery import protobuf
from apiserver.config_reload import ReloadableFile
from apiserver.encryption import configuration, providers
from apiserver.encryption.ciphers import DekNotCachedError, TransformError
from apiserver.encryption.key_manager import (
    DEK_VALIDITY_SECONDS,
    HEALTHY_POLL_SECONDS,
    UNHEALTHY_POLL_SECONDS,
    EncryptionManager,
    KmsPlugin,
)
from apiserver.encryption.store import EncryptedStore, resource_for_etcd_key
from apiserver.storage import compactor
from component_base.flags import FlagValues
from component_base.rpc import RpcError
from kinds.resources import RESOURCES
from kinds.stored import codec
from kubeclient.etcd3 import EtcdClient, KeyValue
from tests.support import kms_plugin
from tests.support.manual_clock import ManualClock
from tests.support.quick_clock import QuickClock

#: The values that kube-apiserver 1.36.2 stored, by key, with FILE and with `tests.support.kms_plugin`.
WRITTEN_BY_UPSTREAM = {
    "/registry/secrets/default/s": (
        "azhzOmVuYzphZXNnY206djE6ZzE6D9X+RxRDvgYrl8uziAGUAJctNq7XPOFX2OnR4o/jYT6AvN+ztsKi2NQgjkJrRj++qYS1wLV91HUgHk4b"
        "FTiKb7HXHi689Eja5DOlVOKPgjkdAzjhisaiKuqFbMfpVL+6f4IGy3xNNFdPVHrU6G+MFDXWytW+8u//YnA3pUBdhqzF1ppDR0o7aK168Ze7"
        "xWG18iKCuA8KwLmHQ8K8O1ZV+tRRus77pwiUC8kWfUyLosoSoUPjtleZnKtwIHMIqrY8IvTjjrQYBCaQdA49LMsnZIuSokW0oYbM/3m2Pib+"
        "hi5h9TjLjvKlANNtDw=="
    ),
    "/registry/configmaps/default/c": (
        "azhzOmVuYzphZXNjYmM6djE6YzE6jhGdXqUz8U4Hlvt8yHdp7CReQCnwqKRAZAYpWY6i8MB4e4fo18Rvz8aQ1VhjF4FvtIJ4EmLam/i7BrOv"
        "01Mm8WMysBVKFUBgDxrfArOevDreXHBwh7Y81eC3Y9RVkZaLN55ZK0NF29JW+7OPoMieUoOoxbLfG6wwim0dc2XckJsCOq21/sh+dkRCVSvf"
        "bi++JO95v8ztXa+aVpcc6EWRmNn2uWupQsO4/Lt1y0u4iZ4mRXpzR/ecRucWvFqLpPc8leNY+1RhFCY98lMxKD4s+g=="
    ),
    "/registry/serviceaccounts/default/sa": (
        "azhzOmVuYzpzZWNyZXRib3g6djE6czE6CMVor6QzU6xtr8AxLaUksFfOl86gFeFCv8xnxcPUXAiuAE2hF9Sb4TxRkCnstGss15SJTiOqajxT"
        "S5kgg+pPyERqYJkLYgSOBIYP8u0mgGsWtFbMWk+YyMCusPDrlsq4Wkrg9gsqg2V+5UiCoZ5s6XOF/6jm0ISkmrKe3SgmSoJdCUPHeLnJFKnf"
        "M/5aW90="
    ),
    "/registry/roles/default/r": (
        "azhzOmVuYzprbXM6djI6cGx1ZzoKkwKyPf/UTZjJFAVF0MI8Gadk9efWQ//+5WDY7+cNNWWHMI/+/a4Yfcycc83WqsF9PyJOf8bjlHPbt/1F"
        "knW0Cmmuphl1WwJDEjV4KrxWHOBIzqRnJ97WzzbPwcFPmwtBQJqRPpHNrFSwLWGMs3qcsGng/Vm/9azD9/jWizLHb4FVmzohV5nEExkyJV+R"
        "37XL2frQRayvNT0eBpxYGfA1HsyLr5nwe5lpE1+sX3+gPMHHOF0pr38I/hjMLcCUIVlTbJeECiC95W+kH2WM0obAM7ERiVp5GVRkAbur/sqN"
        "VZmrql4TPtWQ6EmG8y5CxrEfawqGNh0aiWJYKq8XwjlIwEAAmT5FrnwDLGffqUoASDqqRWJpZhIFZmlyc3QaPHPUj3RmpW4Sh6F0vcrZFQBt"
        "QsQiuoCsSlZxdx3rSfhvQ3a13MJv6MpItHihzwQtfHXb4EiOUNxV+6VGriIYChN2ZXJzaW9uLmV4YW1wbGUuY29tEgExKAE="
    ),
}


def secret(word: str) -> str:
    return base64.b64encode(hashlib.sha256(word.encode()).digest()).decode()


def keys(*names: str) -> dict[str, Any]:
    return {"keys": [{"name": name, "secret": secret(name)} for name in names]}


def file(**entries: list[dict[str, Any]]) -> bytes:
    """An EncryptionConfiguration with providers by resource."""
    resources = [{"resources": [name], "providers": found} for name, found in entries.items()]
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
    return json.dumps({**head, "resources": resources}).encode()


def upstreams_file(socket: str) -> bytes:
    kms = {"apiVersion": "v2", "name": "plug", "endpoint": f"unix://{socket}"}
    return file(
        **{
            "secrets": [{"aesgcm": keys("g1")}],
            "configmaps": [{"aescbc": keys("c1")}],
            "serviceaccounts": [{"secretbox": keys("s1")}],
            "roles.rbac.authorization.k8s.io": [{"kms": kms}],
        }
    )


@pytest.fixture
async def plugin(tmp_path: Path) -> AsyncIterator[kms_plugin.Plugin]:
    """A plugin that listens on `kms.sock` in `tmp_path`."""
    created = kms_plugin.Plugin()
    host = await kms_plugin.serve(created, tmp_path / "kms.sock")
    yield created
    await host.stop()


def encryption(path: Path, content: bytes, reloads: bool = False, clock: QuickClock | None = None) -> EncryptionManager:
    path.write_bytes(content)
    flags = {"encryption-provider-config": str(path), "encryption-provider-config-automatic-reload": reloads}
    return EncryptionManager(FlagValues(flags, frozenset()), clock or QuickClock())


async def read(chosen: EncryptionManager, key: str, value: bytes) -> tuple[bytes, bool]:
    transformer = chosen.rules.for_resource(*resource_for_etcd_key(key))
    assert transformer is not None
    try:
        return transformer.open(value, key.encode())
    except DekNotCachedError as locked:
        await chosen.fetch_dek(locked)
        return transformer.open(value, key.encode())


@pytest.mark.parametrize("key", WRITTEN_BY_UPSTREAM)
async def test_decrypts_upstream_values(key: str, tmp_path: Path, plugin: kms_plugin.Plugin) -> None:
    chosen = encryption(tmp_path / "file", upstreams_file(f"{tmp_path}/kms.sock"))
    await chosen.check()
    plain, is_old = await read(chosen, key, base64.b64decode(WRITTEN_BY_UPSTREAM[key]))
    assert protobuf.decode(plain)["metadata"]["name"] == key.rpartition("/")[2]
    assert not is_old
    await chosen.close()


@pytest.mark.parametrize("key", WRITTEN_BY_UPSTREAM)
async def test_own_values_have_the_same_form(key: str, tmp_path: Path, plugin: kms_plugin.Plugin) -> None:
    chosen = encryption(tmp_path / "file", upstreams_file(f"{tmp_path}/kms.sock"))
    await chosen.check()
    theirs = base64.b64decode(WRITTEN_BY_UPSTREAM[key])
    plain, _ = await read(chosen, key, theirs)
    transformer = chosen.rules.for_resource(*resource_for_etcd_key(key))
    assert transformer is not None
    ours = transformer.seal(plain, key.encode())
    assert len(ours) == len(theirs)
    assert ours[:20] == theirs[:20]
    assert ours != transformer.seal(plain, key.encode()), "each value has a nonce of its own"
    assert await read(chosen, key, ours) == (plain, False)
    await chosen.close()


@pytest.mark.parametrize(
    ("was", "now", "obj"),
    [
        (
            "networking.k8s.io/v1beta1",
            "networking.k8s.io/v1",
            {"kind": "IPAddress", "spec": {"parentRef": {"resource": "services", "name": "a"}}},
        ),
        ("storage.k8s.io/v1beta1", "storage.k8s.io/v1", {"kind": "VolumeAttributesClass", "driverName": "a.b"}),
        (
            "certificates.k8s.io/v1alpha1",
            "certificates.k8s.io/v1",
            {"kind": "ClusterTrustBundle", "spec": {"trustBundle": ""}},
        ),
        (
            "networking.k8s.io/v1",
            "networking.k8s.io/v1",
            {"kind": "Ingress", "spec": {}, "status": {"loadBalancer": {}}},
        ),
    ],
)
def test_objects_in_versions_that_are_gone_are_read_in_those_that_remain(
    was: str, now: str, obj: dict[str, Any]
) -> None:
    known = {"apiVersion": now, "metadata": {"name": "x"}, **obj}
    kind, message = str(obj["kind"]), protobuf.encode_message(known)
    info = next(info for info in RESOURCES if info.kind == kind)
    assert codec.decode(info, protobuf.wrap_in_envelope(was, kind, message)) == known
    with pytest.raises(codec.StorageDecodeError, match="unknown protobuf field 15"):
        codec.decode(info, protobuf.wrap_in_envelope(was, kind, message + b"\x7a\x01a"))


def rules(**entries: list[dict[str, Any]]) -> providers.ProvidersByResource:
    def no_plugin(_: configuration.KmsConfiguration) -> providers.EncryptionProvider:
        raise AssertionError

    return providers.build(configuration.parse(file(**entries)), no_plugin)


def test_the_first_key_encrypts_and_all_decrypt() -> None:
    place = b"/registry/secrets/a/b"
    old = rules(secrets=[{"aesgcm": keys("one")}, {"identity": {}}]).for_resource("", "secrets")
    new = rules(secrets=[{"secretbox": keys("two")}, {"aesgcm": keys("three", "one")}]).for_resource("", "secrets")
    assert old is not None
    assert new is not None
    value = old.seal(b"{}", place)
    assert new.open(value, place) == (b"{}", True)
    assert new.open(new.seal(b"{}", place), place) == (b"{}", False)
    assert old.open(b"{}", place) == (b"{}", True)
    with pytest.raises(TransformError, match="no matching prefix found"):
        new.open(b"{}", place)
    with pytest.raises(TransformError, match="no matching key was found for the provided AES transformer"):
        old.open(value.replace(b":one:", b":six:"), place)


def test_a_value_belongs_to_its_key() -> None:
    transformer = rules(secrets=[{"aesgcm": keys("one")}]).for_resource("", "secrets")
    assert transformer is not None
    value = transformer.seal(b"{}", b"/registry/secrets/a/b")
    with pytest.raises(TransformError, match="message authentication failed"):
        transformer.open(value, b"/registry/secrets/a/c")


def test_turning_encryption_off() -> None:
    transformer = rules(secrets=[{"identity": {}}, {"aescbc": keys("one")}]).for_resource("", "secrets")
    before = rules(secrets=[{"aescbc": keys("one")}]).for_resource("", "secrets")
    assert transformer is not None
    assert before is not None
    assert transformer.seal(b"{}", b"") == b"{}"
    assert transformer.open(before.seal(b"{}", b""), b"") == (b"{}", True)


def test_wildcards() -> None:
    identity: list[dict[str, Any]] = [{"identity": {}}]
    chosen = [{"aesgcm": keys("one")}]
    parsed_rules = rules(**{"events": identity, "*.apps": chosen})
    assert parsed_rules.for_resource("apps", "deployments") is not None
    assert parsed_rules.for_resource("", "secrets") is None
    everything = rules(**{"events": identity, "*.*": chosen})
    assert (
        everything.for_resource("example.com", "toys")
        is everything.for_resource("", "secrets")
        is not everything.for_resource("", "events")
    )


@pytest.mark.parametrize(
    ("key", "resource"),
    [
        ("/registry/secrets/default/a", ("", "secrets")),
        ("/registry/services/specs/default/a", ("", "services")),
        ("/registry/minions/a", ("", "nodes")),
        ("/registry/events/default/a", ("", "events")),
        ("/registry/deployments/default/a", ("apps", "deployments")),
        ("/registry/example.com/toys/default/a", ("example.com", "toys")),
        ("/registry/ranges/servicenodeports", ("", "servicenodeportallocations")),
        ("compact_rev_key", ("", "")),
    ],
)
def test_resources_of_keys(key: str, resource: tuple[str, str]) -> None:
    assert resource_for_etcd_key(key) == resource


async def test_value_with_removed_key_is_rewritten(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    key = b"/registry/secrets/a/b"
    stored = [b""]

    async def get(_: EtcdClient, key: bytes, revision: int = 0) -> KeyValue:
        return KeyValue(key, stored[0], 1)

    monkeypatch.setattr(EtcdClient, "get", get)
    chosen = encryption(tmp_path / "file", file(secrets=[{"aesgcm": keys("one")}]), reloads=True)
    store = EncryptedStore(["127.0.0.1:1"], None, QuickClock(), chosen)
    transformer = chosen.rules.for_resource("", "secrets")
    assert transformer is not None
    stored[0] = transformer.seal(b'{"kind":"Secret","apiVersion":"v1","metadata":{}}', key)
    assert not await store.is_stale(key)
    read = await store.get(key)
    assert read is not None
    assert read.value == b'{"kind":"Secret","apiVersion":"v1","metadata":{}}'
    await chosen.reload(file(secrets=[{"aesgcm": keys("two")}]))
    assert await store.is_stale(key)
    with pytest.raises(RpcError, match="no matching key was found"):
        await store.get(key)
    await store.close()


@pytest.mark.parametrize("key", [compactor.KEY, b"/another-program/\xff"])
async def test_non_object_keys_are_read_unchanged(key: bytes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """GET /revisions reads the first one, and the feed gets all keys of the datastore."""

    async def get(_: EtcdClient, key: bytes) -> KeyValue:
        return KeyValue(key, b"17", 1)

    monkeypatch.setattr(EtcdClient, "get", get)
    chosen = encryption(tmp_path / "file", file(**{"*.*": [{"aesgcm": keys("one")}]}))
    async with EncryptedStore(["127.0.0.1:1"], None, QuickClock(), chosen) as store:
        assert await store.get(key) == KeyValue(key, b"17", 1)


async def test_changed_keys_are_used(tmp_path: Path) -> None:
    chosen = encryption(tmp_path / "file", file(secrets=[{"aesgcm": keys("one")}]), reloads=True)
    reported: list[bool] = []
    chosen.on_keys_changed = lambda: reported.append(True)
    before = chosen.rules
    with pytest.raises(ValueError):
        await chosen.reload(b"resources: [")
    assert chosen.rules is before
    await chosen.reload(file(secrets=[{"aesgcm": keys("two")}]))
    assert chosen.rules is not before
    assert reported == [True]
    assert await chosen.check() == ""


async def test_a_followed_file(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = tmp_path / "file"
    path.write_text("one")
    followed = ReloadableFile("some-config", str(path), "testing", QuickClock())
    used: list[bytes] = []

    async def use(content: bytes) -> None:
        if content == b"wrong":
            raise ValueError("it is wrong")
        used.append(content)

    for text in ("one", "wrong", "two", "two"):
        path.write_text(text)
        await followed.reload_if_changed(use)
    assert used == [b"two"]
    assert f"--some-config: {path}: it is wrong; keeping the previous configuration" in caplog.text


async def test_the_plugins_key_changes(tmp_path: Path, plugin: kms_plugin.Plugin) -> None:
    clock = QuickClock()
    chosen = KmsPlugin(
        configuration.KmsConfiguration("v2", "plug", endpoint=f"unix://{tmp_path}/kms.sock"), clock, lambda: None
    )
    assert await chosen.check_health() == ""
    value = chosen.envelopes.seal(b"{}", b"")
    assert chosen.envelopes.open(value, b"") == (b"{}", False)
    plugin.key_id = "second"
    clock.advance(HEALTHY_POLL_SECONDS)
    assert await chosen.check_health() == ""
    assert chosen.envelopes.open(value, b"") == (b"{}", True)
    assert plugin.calls == ["status", "encrypt", "status", "encrypt"]
    await chosen.close()


async def test_a_plugin_that_fails_stops_writes_after_a_while(tmp_path: Path, plugin: kms_plugin.Plugin) -> None:
    clock = ManualClock()
    reported: list[bool] = []
    chosen = KmsPlugin(
        configuration.KmsConfiguration("v2", "plug", endpoint=f"unix://{tmp_path}/kms.sock"),
        clock,
        lambda: reported.append(True),
    )
    assert await chosen.check_health() == ""
    value = chosen.envelopes.seal(b"{}", b"")
    plugin.health = "sealed"
    running = asyncio.ensure_future(chosen.run())
    clock.advance(HEALTHY_POLL_SECONDS)
    await chosen_is(chosen, "kmsv2 Provider plug is not healthy, error: got unexpected healthz status: sealed", clock)
    plugin.fails = True
    while not chosen.envelopes.is_expired:
        clock.advance(UNHEALTHY_POLL_SECONDS)
        await asyncio.sleep(0.001)
    assert clock.monotonic() > DEK_VALIDITY_SECONDS
    with pytest.raises(TransformError, match="expired"):
        chosen.envelopes.seal(b"{}", b"")
    assert chosen.envelopes.open(value, b"") == (b"{}", False)
    plugin.fails, plugin.health = False, "ok"
    clock.advance(UNHEALTHY_POLL_SECONDS)
    await chosen_is(chosen, "", clock)
    chosen.envelopes.seal(b"{}", b"")
    assert reported == [True, True]
    running.cancel()
    await chosen.close()


async def test_kms_key_failure_is_not_retried_per_value(tmp_path: Path, plugin: kms_plugin.Plugin) -> None:
    clock = ManualClock()
    kms = configuration.KmsConfiguration("v2", "plug", endpoint=f"unix://{tmp_path}/kms.sock")
    before, now = KmsPlugin(kms, clock, lambda: None), KmsPlugin(kms, clock, lambda: None)
    assert await before.check_health() == ""
    value = before.envelopes.seal(b"{}", b"")
    plugin.fails = True
    with pytest.raises(DekNotCachedError) as caught:
        now.envelopes.open(value, b"")
    for _ in range(3):
        with pytest.raises(TransformError, match="failed to decrypt DEK"):
            await now.unwrap(caught.value.encrypted_dek)
    assert plugin.calls.count("decrypt") == 1
    plugin.fails = False
    assert await now.check_health() == ""
    await now.unwrap(caught.value.encrypted_dek)
    assert now.envelopes.open(value, b"") == (b"{}", False)
    await before.close()
    await now.close()


async def chosen_is(chosen: KmsPlugin, problem: str, clock: ManualClock) -> None:
    while await chosen.check_health() != problem:
        clock.advance(UNHEALTHY_POLL_SECONDS)
