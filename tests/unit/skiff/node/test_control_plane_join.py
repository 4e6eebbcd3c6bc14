"""The data that a further control plane node gets from the cluster, and how its services are started."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import msgspec
import pytest

from component_base.clock import SystemClock
from kubeclient.etcd3 import EtcdClient, Member
from skiff.errors import CommandError
from skiff.node.config import component_processes
from skiff.node.config.ports import ComponentPorts
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.membership import control_plane_join, etcd_members, quorum_recovery
from skiff.node.supervisor import launch
from skiff.pki import certificates, encryption, shared_keys
from skiff.pki.shared_keys import SharedKeys
from skiff_pb.etcd import rpc_pb2
from tests.support.quick_clock import QuickClock

FIRST = ClusterSettings(node_name="m1", node_ip="10.0.0.1", server="https://10.0.0.1:6443")
TOKEN = "abcdef"


def stored(keys: SharedKeys, key: str, token: str = TOKEN) -> dict[str, Any]:
    """The Secret as the apiserver returns it."""
    return shared_keys.objects(shared_keys.seal(keys, key, token), token, "uid")[0][1]


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> SharedKeys:
    layout = Layout.of(tmp_path_factory.mktemp("first"))
    certificates.ensure(FIRST, layout, SystemClock())
    return SharedKeys(files=shared_keys.read_files(layout), apiserver_port=6443)


def test_second_node_uses_same_cas(keys: SharedKeys, tmp_path: Path) -> None:
    key, layout = shared_keys.generate_key(), Layout.of(tmp_path)
    shared_keys.write_files(layout, shared_keys.unseal(stored(keys, key), key, TOKEN))
    second = msgspec.structs.replace(FIRST, node_name="m2", node_ip="10.0.0.2", server="https://10.0.0.2:6443")
    created = certificates.ensure(second, layout, SystemClock())
    assert {"apiserver", "etcd/peer", "admin.conf"} <= set(created)
    assert not {"sa", *certificates.CAS} & set(created)
    assert certificates.is_issued_by((layout.pki / "apiserver.crt").read_bytes(), keys.files["ca.crt"].encode())
    private = [name for name in shared_keys.FILES if not name.endswith((".crt", ".pub"))]
    assert encryption.FILE in private
    assert all((layout.pki / name).stat().st_mode & 0o77 == 0 for name in private)


def test_the_stored_keys_open_with_their_key_and_token_only(keys: SharedKeys) -> None:
    key = shared_keys.generate_key()
    secret = stored(keys, key)
    assert "PRIVATE KEY" not in str(secret)
    assert "PRIVATE KEY" not in repr(keys)
    for wrong_key, token in ((shared_keys.generate_key(), TOKEN), (key, "ghijkl")):
        with pytest.raises(CommandError, match="--certificate-key: cannot decrypt"):
            shared_keys.unseal(secret, wrong_key, token)
    with pytest.raises(CommandError, match="contains no control-plane keys"):
        shared_keys.unseal({"data": {}}, key, TOKEN)
    with pytest.raises(CommandError, match="lack"):
        shared_keys.unseal(stored(SharedKeys(files={}, apiserver_port=1), key), key, TOKEN)


def test_uploaded_keys_are_private_and_deleted_with_token(keys: SharedKeys) -> None:
    created = shared_keys.objects(b"sealed", TOKEN, "uid-1")
    owners = [body["metadata"]["ownerReferences"] for _, body in created]
    assert owners == [[{"apiVersion": "v1", "kind": "Secret", "name": "bootstrap-token-abcdef", "uid": "uid-1"}]] * 3
    _, role = created[1]
    assert role["rules"][0]["resourceNames"] == ["control-plane-keys-abcdef"]
    assert [subject["name"] for subject in created[2][1]["subjects"]] == ["system:bootstrap:abcdef"]


@pytest.mark.parametrize("key", ["", "12", "g" * 64, "A" * 64, "0" * 63])
def test_malformed_certificate_key_is_rejected(key: str) -> None:
    with pytest.raises(CommandError, match="--certificate-key: not 64 hex digits"):
        shared_keys.check_key(key)


def test_nodes_share_apiserver_port(keys: SharedKeys) -> None:
    learned = msgspec.structs.replace(FIRST, node_name="m2", node_ip="10.0.0.2", role="worker")
    created = control_plane_join.control_plane_settings(learned, msgspec.structs.replace(keys, apiserver_port=7443))
    assert (created.role, created.server, created.ports) == (
        "control-plane",
        "https://10.0.0.2:7443",
        ComponentPorts(apiserver=7443),
    )


def flags(settings: ClusterSettings, service: str) -> list[str]:
    return next(
        list(p.argv) for p in component_processes.processes(settings, Layout.of(Path("/s"))) if p.name == service
    )


def test_additional_node_joins_etcd() -> None:
    second = msgspec.structs.replace(
        FIRST,
        node_name="m2",
        node_ip="10.0.0.2",
        store_peers={"m1": "https://10.0.0.1:2380"},
        store_members=("https://10.0.0.1:2379",),
    )
    store = flags(second, "etcd")
    assert "--initial-cluster=m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380" in store
    assert "--initial-cluster-state=existing" in store
    assert "--initial-cluster-state=new" in flags(FIRST, "etcd")
    assert "--etcd-servers=unix:///s/run/etcd.sock,https://10.0.0.1:2379" in flags(second, "apiserver")


async def test_additional_member_is_promoted(monkeypatch: pytest.MonkeyPatch) -> None:
    header = rpc_pb2.ResponseHeader(member_id=7)
    reported = [rpc_pb2.StatusResponse(header=header, isLearner=is_learner) for is_learner in (True, False)]
    store = AsyncMock(EtcdClient)
    store.__aenter__.return_value = store
    store.status.side_effect = reported
    monkeypatch.setattr(etcd_members, "client", lambda *_: store)
    await etcd_members.promote(FIRST, Layout.of(Path("/s")), QuickClock())
    store.promote.assert_awaited_once_with(7)


def test_podless_control_plane_runs_no_containers() -> None:
    names = [
        p.name for p in component_processes.processes(msgspec.structs.replace(FIRST, pods=False), Layout.of(Path("/s")))
    ]
    assert names == ["etcd", "apiserver", "controller_manager", "scheduler", "kube_proxy"]


async def test_concurrent_joins_learn_member_names(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The other one has its vote already, but tells its name only later."""
    first = Member(1, "m1", ("https://10.0.0.1:2380",), ("https://10.0.0.1:2379",), False)
    silent, other = (Member(3, name, ("https://10.0.0.3:2380",), (), False) for name in ("", "m3"))
    store = AsyncMock(EtcdClient)
    store.__aenter__.return_value = store
    store.members.side_effect = [[first, silent]] * 5 + [[first, other]] * 2
    store.add_learner.return_value = Member(2, "", ("https://10.0.0.2:2380",), (), True)
    monkeypatch.setattr(etcd_members, "client", lambda *_: store)
    second = msgspec.structs.replace(FIRST, node_name="m2", node_ip="10.0.0.2")
    joined = await etcd_members.add_learner(second, Layout.of(tmp_path), ("https://10.0.0.1:2379",), QuickClock())
    assert joined.store_peers == {"m1": "https://10.0.0.1:2380", "m3": "https://10.0.0.3:2380"}


async def test_interrupted_recovery_clears_its_flag(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """With it, each later start of the datastore would remove the control plane nodes that have joined since."""
    layout, forced = Layout.of(tmp_path), list[bool]()
    layout.run.mkdir()

    async def replace_supervisor(*_: object) -> None:
        forced.append("--force-new-cluster" in layout.held_back.read_text())

    store = AsyncMock(EtcdClient)
    store.__aenter__.return_value, store.__aexit__.return_value = store, False
    store.members.side_effect = asyncio.CancelledError
    monkeypatch.setattr(etcd_members, "client", lambda *_: store)
    monkeypatch.setattr(launch, "replace_supervisor", replace_supervisor)
    with pytest.raises(asyncio.CancelledError):
        await quorum_recovery.force_new_cluster(FIRST, layout, QuickClock(), print)
    assert forced == [True, False]


async def test_half_joined_member_is_removed_by_address(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Its member has never published its name, and no other control plane node can join alongside it."""
    first = Member(1, "m1", ("https://10.0.0.1:2380",), ("https://10.0.0.1:2379",), False)
    store = AsyncMock(EtcdClient)
    store.__aenter__.return_value = store
    store.members.return_value = [first, Member(3, "", ("https://10.0.0.3:2380",), (), True)]
    monkeypatch.setattr(etcd_members, "client", lambda *_: store)
    assert await etcd_members.remove_lost_member(FIRST, Layout.of(Path("/s")), "10.0.0.3")
    store.remove_member.assert_awaited_once_with(3)


@pytest.mark.parametrize("is_exposed", [True, False])
async def test_a_stopped_node_warns_about_its_member_only_if_there_may_be_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_exposed: bool
) -> None:
    monkeypatch.setattr(etcd_members, "leave", AsyncMock(side_effect=OSError("unusable")))
    node = msgspec.structs.replace(FIRST, etcd_exposed=is_exposed)
    assert bool(await control_plane_join.leave(node, Layout.of(tmp_path))) == is_exposed
