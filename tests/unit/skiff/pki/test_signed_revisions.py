"""Whoever can write the Secrets cannot make a node accept, or sign, a revision that root has not rolled out."""

import base64
from pathlib import Path

import pytest
from msgspec.structs import replace

from component_base.clock import SystemClock
from component_base.durability import write_private
from skiff.errors import CommandError
from skiff.lifecycle import revision_publishing
from skiff.node.config import revisions, settings
from skiff.node.config.cluster_values import ClusterValues, Revision
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.pki import ca_rotation, certificates, file_transaction, incarnation, rotation_record, signed_revisions
from skiff.pki.rotation_record import RotationPhase
from skiff.pki.signed_revisions import RevisionProposal
from tests.unit.skiff.fake_secrets import FakeSecrets
from tests.unit.skiff.maintenance.fake_cluster import write_ca

NODE = ClusterSettings(node_name="a", node_ip="10.0.0.1", server="https://10.0.0.1:6443")
OLD = Revision(number=1, values=ClusterValues())
CURRENT = Revision(number=2, values=ClusterValues(extra_config={"apiserver.v": "hush", "kubelet.v": "2"}))
EVIL = Revision(number=9, values=ClusterValues(extra_config={"kubelet.anonymous-auth": "true"}))


@pytest.fixture
def layout(tmp_path: Path) -> Layout:
    layout = Layout.of(tmp_path / "a")
    write_ca(layout)
    settings.save(layout.settings, revisions.take_unattended(NODE, CURRENT))
    return layout


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> FakeSecrets:
    secrets = FakeSecrets("a")
    monkeypatch.setattr(revision_publishing, "connect", lambda *_: secrets)
    return secrets


def worker_of(layout: Layout) -> Layout:
    worker = Layout.of(layout.state.with_name("w"))
    write_private(worker.pki / "ca.crt", (layout.pki / "ca.crt").read_bytes())
    return worker


def forge(flaw: str, layout: Layout) -> str:
    other = Layout.of(layout.state.with_name("other"))
    write_ca(other)
    header, claims, _ = rotation_record.sign(EVIL, layout).split(".")
    no_algorithm = base64.urlsafe_b64encode(b'{"alg":"none"}').decode().rstrip("=")
    return {
        "missing": "",
        "garbage": "a.b.c",
        "other key": rotation_record.sign(EVIL, other),
        "edited": f"{header}.{claims}.{rotation_record.sign(CURRENT, layout).split('.')[2]}",
        "unsigned": f"{no_algorithm}.{claims}.",
        "proposal": rotation_record.sign(RevisionProposal("uid", EVIL), layout),
        "other role": rotation_record.sign(EVIL.for_role("worker"), layout),
        "other incarnation": rotation_record.sign(replace(EVIL, incarnation="other"), layout),
        "older": rotation_record.sign(OLD, layout),
    }[flaw]


FORGERIES = ["missing", "garbage", "other key", "edited", "unsigned", "proposal", "other role", "other incarnation"]


async def test_each_role_reads_its_part(layout: Layout, api: FakeSecrets) -> None:
    await signed_revisions.publish(api.client, CURRENT, layout)
    assert await signed_revisions.read(api.client, "control-plane", layout) == CURRENT
    part = await signed_revisions.read(api.client, "worker", worker_of(layout))
    assert part is not None
    assert (part.number, part.values.extra_config) == (2, {"kubelet.v": "2"})


@pytest.mark.parametrize("flaw", FORGERIES)
async def test_a_forgery_is_neither_read_nor_signed(layout: Layout, api: FakeSecrets, flaw: str) -> None:
    api.put("control-plane", revision=forge(flaw, layout))
    assert await signed_revisions.read(api.client, "control-plane", layout) is None
    await signed_revisions.sign_again(api.client, layout)
    assert api.writes == 0


@pytest.mark.parametrize("flaw", [*FORGERIES, "older"])
async def test_a_control_plane_node_repairs_the_secrets(layout: Layout, api: FakeSecrets, flaw: str) -> None:
    api.put("control-plane", revision=forge(flaw, layout))
    api.put("worker", revision=forge("other key", layout))
    assert await revision_publishing.exchange(api.client, layout) == CURRENT
    assert await signed_revisions.read(api.client, "control-plane", layout) == CURRENT
    assert await signed_revisions.read(api.client, "worker", layout) == CURRENT.for_role("worker")
    await revision_publishing.exchange(api.client, layout)
    assert api.writes == 2, "nodes would wake each other for ever"


async def test_a_node_in_a_stopped_rollout_still_replaces_an_older_revision(layout: Layout, api: FakeSecrets) -> None:
    settings.save(layout.settings, revisions.take(settings.require(layout), replace(CURRENT, number=3)))
    api.put("control-plane", revision=forge("older", layout))
    assert await revision_publishing.exchange(api.client, layout) == CURRENT
    assert await signed_revisions.read(api.client, "control-plane", layout) == CURRENT


async def test_a_surviving_node_does_not_prefer_its_revision_to_the_restores(layout: Layout, api: FakeSecrets) -> None:
    write_private(layout.pki / incarnation.ID_FILE, b"new")
    restored = replace(OLD, incarnation="new")
    await signed_revisions.publish(api.client, restored, layout)
    assert await revision_publishing.read_latest(api.client, layout) == restored


async def test_a_second_upgrade_keeps_what_an_earlier_version_has_changed(layout: Layout, api: FakeSecrets) -> None:
    await signed_revisions.publish(api.client, CURRENT, layout)
    settings.save(layout.settings, replace(NODE, metrics="pods"))
    await revision_publishing.after_start(layout, print)
    expected = Revision(number=3, values=ClusterValues(metrics="pods"))
    assert await signed_revisions.read(api.client, "control-plane", layout) == expected


async def test_a_second_upgrade_keeps_the_clusters_flags(layout: Layout, api: FakeSecrets) -> None:
    values = ClusterValues(extra_config={"kubelet.max-pods": "50"})
    await signed_revisions.publish(api.client, replace(CURRENT, values=values), layout)
    settings.save(layout.settings, replace(NODE, extra_config={**values.extra_config, "kubelet.v": "2"}))
    await revision_publishing.after_start(layout, print)
    assert await signed_revisions.read(api.client, "control-plane", layout) == Revision(number=3, values=values)


async def test_a_node_that_is_behind_does_not_replace_a_newer_revision(layout: Layout, api: FakeSecrets) -> None:
    newer = replace(OLD, number=3)
    await signed_revisions.publish(api.client, newer, layout)
    await signed_revisions.publish(api.client, CURRENT, layout, sign_again=True)
    assert await revision_publishing.exchange(api.client, layout) == newer


async def test_a_revision_is_published_only_once_its_rollout_has_succeeded(layout: Layout, api: FakeSecrets) -> None:
    await signed_revisions.publish(api.client, OLD, layout)
    settings.save(layout.settings, revisions.take(NODE, CURRENT))
    await signed_revisions.propose(api.client, RevisionProposal("uid", CURRENT), layout)
    assert await revision_publishing.exchange(api.client, layout) == OLD
    with pytest.raises(CommandError, match="no longer in Secret"):
        await signed_revisions.publish_proposal(api.client, "another rollout", layout)
    assert not revisions.is_final(settings.require(layout))
    await signed_revisions.publish_proposal(api.client, "uid", layout)
    assert await revision_publishing.exchange(api.client, layout) == CURRENT
    assert revisions.is_final(settings.require(layout))


@pytest.mark.slow
@pytest.mark.parametrize("signs_again", [True, False])
async def test_a_revision_outlives_a_rotation_if_it_is_signed_again(
    tmp_path: Path, api: FakeSecrets, signs_again: bool
) -> None:
    layout = Layout.of(tmp_path / "a")
    certificates.ensure(NODE, layout, SystemClock())
    await signed_revisions.publish(api.client, CURRENT, layout)
    keys = ca_rotation.generate(NODE, layout, SystemClock())
    for phase in (RotationPhase.TRUST, RotationPhase.SWITCH, RotationPhase.REISSUE, RotationPhase.RETIRE):
        with file_transaction.locked(layout):
            file_transaction.commit(layout, ca_rotation.control_plane_files(layout, keys, phase))
        if signs_again and phase is RotationPhase.SWITCH:
            await signed_revisions.sign_again(api.client, layout)
    read = await signed_revisions.read(api.client, "worker", worker_of(layout))
    assert read == (CURRENT.for_role("worker") if signs_again else None)


@pytest.mark.slow
async def test_a_restored_copy_and_its_original_reject_each_others_revisions(tmp_path: Path, api: FakeSecrets) -> None:
    layout = Layout.of(tmp_path / "a")
    certificates.ensure(NODE, layout, SystemClock())
    await signed_revisions.publish(api.client, EVIL, layout)
    identifier = incarnation.create(NODE, layout, SystemClock())
    original_ca = (layout.pki / settings.INHERITED_CAS).read_bytes()
    adopted = worker_of(layout)
    assert await signed_revisions.read(api.client, "worker", adopted) is None

    settings.save(layout.settings, revisions.after_restore(replace(NODE, revision=OLD), identifier, now=0))
    await revision_publishing.exchange(api.client, layout)
    restored = await signed_revisions.read(api.client, "worker", adopted)
    assert restored is not None
    assert restored.supersedes(EVIL)
    write_private(adopted.pki / "ca.crt", original_ca)
    assert await signed_revisions.read(api.client, "worker", adopted) is None


@pytest.mark.parametrize(
    ("nodes", "peers", "issues"), [("a", {}, True), ("aw", {}, False), ("a", {"b": "https://b:2380"}, False)]
)
async def test_after_an_upgrade_only_a_node_that_is_alone_issues_a_revision(
    layout: Layout, api: FakeSecrets, nodes: str, peers: dict[str, str], issues: bool
) -> None:
    api.nodes = list(nodes)
    node = replace(NODE, metrics="pods", store_peers=peers, registry_mirrors={"a.io": "https://ada:hush@b"})
    settings.save(layout.settings, node)
    await revision_publishing.after_start(layout, print)
    assert revisions.effective_values(settings.require(layout)) == revisions.effective_values(node)
    stored = await signed_revisions.read(api.client, "control-plane", layout)
    assert stored == (Revision(number=1, values=ClusterValues(metrics="pods")) if issues else None)
    assert ("node.a" in await signed_revisions.read_data(api.client)) != issues
