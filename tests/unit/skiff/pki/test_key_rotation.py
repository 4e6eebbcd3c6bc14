"""The files, messages and order of a key rotation."""

from __future__ import annotations

import itertools
import ssl
import sys
from contextlib import suppress
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from apiserver.encryption import configuration, providers
from component_base import jwt
from component_base.clock import SystemClock
from component_base.durability import write_file
from skiff.errors import CommandError
from skiff.node.config import user_kubeconfig
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.pki import ca_rotation, certificates, encryption, file_transaction, rotation_record, shared_keys
from skiff.pki.key_rotation import KeyRotationCoordinator
from skiff.pki.rotation_record import Progress, Rotation, RotationPhase, next_nodes
from tests.support.expired_pki import expire
from tests.support.manual_clock import ManualClock

SETTINGS = ClusterSettings(node_name="a", node_ip="10.0.0.1", server="https://10.0.0.1:6443")
CLOCK = SystemClock()
PHASES = (RotationPhase.TRUST, RotationPhase.SWITCH, RotationPhase.REISSUE, RotationPhase.RETIRE)


@pytest.fixture
def first(tmp_path: Path) -> Layout:
    layout = Layout.of(tmp_path / "first")
    certificates.ensure(SETTINGS, layout, CLOCK)
    return layout


def joined(first: Layout, name: str) -> Layout:
    layout = Layout.of(first.state.parent / name)
    shared_keys.write_files(layout, shared_keys.SharedKeys(files=shared_keys.read_files(first), apiserver_port=1))
    certificates.ensure(SETTINGS, layout, CLOCK)
    return layout


def apply(layout: Layout, keys: dict[str, bytes], phase: RotationPhase) -> None:
    with file_transaction.locked(layout):
        file_transaction.commit(layout, ca_rotation.control_plane_files(layout, keys, phase))
    certificates.ensure(SETTINGS, layout, CLOCK)


def trusts(client: Layout, server: Layout, ca: str = "etcd/ca", certificate: str = "etcd/peer") -> bool:
    """Returns whether a TLS handshake succeeds."""
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(server.pki / f"{certificate}.crt", server.pki / f"{certificate}.key")
    verifying = ssl.create_default_context(cafile=client.pki / f"{ca}.crt")
    verifying.verify_flags |= ssl.VERIFY_X509_STRICT
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    near, far = verifying.wrap_bio(down, up, server_hostname="localhost"), serving.wrap_bio(up, down, server_side=True)
    try:
        for end in (near, far):
            with suppress(ssl.SSLWantReadError):
                end.do_handshake()
        near.do_handshake()
    except ssl.SSLCertVerificationError:
        return False
    return True


def accepts_token(verifier: Layout, signer: Layout) -> bool:
    token = jwt.parse(jwt.sign({}, jwt.load_private_key(signer.pki / "sa.key")))
    assert token is not None
    return jwt.is_signed_by_any(token, jwt.load_public_keys(verifier.pki / "sa.pub"))


@pytest.mark.slow
def test_nodes_trust_each_other_after_every_step_and_a_removed_one_is_left_out(first: Layout) -> None:
    second, removed = joined(first, "second"), joined(first, "removed")
    keys = ca_rotation.generate(SETTINGS, first, CLOCK)
    for phase, node in itertools.product(PHASES, (first, second)):
        apply(node, keys, phase)
        for one, other in ((first, second), (second, first)):
            assert trusts(one, other)
            assert accepts_token(one, other)
    assert not trusts(first, removed)
    assert not trusts(first, removed, "ca", "apiserver")
    assert not accepts_token(first, removed)
    forged = rotation_record.sign(Rotation(id="1", kind="ca"), removed)
    assert rotation_record.verify(forged, Rotation, removed) is not None
    assert rotation_record.verify(forged, Rotation, first) is None


@pytest.mark.slow
def test_a_pod_with_the_first_ca_verifies_apiservers_after_two_rotations(first: Layout, tmp_path: Path) -> None:
    pod, context = joined(first, "pod"), tmp_path / "config"
    context.write_bytes(first.admin_kubeconfig.read_bytes())
    for age in (20, 10):
        keys = ca_rotation.generate(SETTINGS, first, ManualClock(CLOCK.now() - age))
        for phase in PHASES:
            apply(first, keys, phase)
            user_kubeconfig.renew({"KUBECONFIG": str(context)}, user_kubeconfig.read(first.admin_kubeconfig))
    assert trusts(pod, first, "ca", "apiserver")
    assert trusts(pod, joined(first, "later"), "ca", "apiserver")
    assert user_kubeconfig.read(context) == user_kubeconfig.read(first.admin_kubeconfig)


def test_a_crash_between_a_ca_certificate_and_its_key_is_repaired(
    first: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    keys = ca_rotation.generate(SETTINGS, first, CLOCK)

    def write(path: Path, content: bytes, mode: int) -> None:
        if path.name == "ca.key":
            raise KeyboardInterrupt
        write_file(path, content, mode)

    with monkeypatch.context() as patched:
        patched.setattr(file_transaction, "write_file", write)
        with pytest.raises(KeyboardInterrupt):
            apply(first, keys, RotationPhase.SWITCH)
    certificates.ensure(SETTINGS, first, CLOCK)
    assert (first.pki / "ca.key").read_bytes() == keys["ca.key"]
    assert trusts(first, first, "ca", "apiserver")


@pytest.mark.slow
def test_nodes_with_expired_cas_recover_without_talking_to_each_other(first: Layout) -> None:
    second = joined(first, "second")
    assert ca_rotation.extend_expired_cas(first, CLOCK) == []
    for node in (first, second):
        expire(node)
        with pytest.raises(CommandError, match=r"has expired .* `skiff certs rotate-ca`"):
            certificates.ensure(SETTINGS, node, CLOCK)
        assert ca_rotation.extend_expired_cas(node, CLOCK) == list(certificates.CAS)
        certificates.ensure(SETTINGS, node, CLOCK)
    assert trusts(first, second)
    assert ca_rotation.was_ca_extended(first)
    apply(first, ca_rotation.generate(SETTINGS, first, CLOCK), RotationPhase.RETIRE)
    assert not ca_rotation.was_ca_extended(first)


def test_only_the_recipient_decrypts_new_keys() -> None:
    own, other = rotation_record.new_private_key(), rotation_record.new_private_key()
    sealed = rotation_record.seal({"ca.key": b"new"}, rotation_record.public_key(own))
    assert rotation_record.unseal(sealed, own) == {"ca.key": b"new"}
    for content, key in ((sealed, other), (b"", own), (sealed, b"")):
        with pytest.raises(CommandError, match="not encrypted for this node"):
            rotation_record.unseal(content, key)


def test_control_plane_nodes_restart_one_by_one_and_workers_in_batches() -> None:
    rotation = Rotation(id="new", kind="ca", phase=RotationPhase.TRUST, skipped=("z",))
    progress, order = {"a": Progress(id="earlier", finished=RotationPhase.RETIRE)}, []
    while active := next_nodes(rotation, ["a", "b"], list("vwxyz"), progress):
        order.append("".join(active))
        rotation = replace(rotation, active=active)
        progress[active[0]] = Progress(id="new", finished=RotationPhase.TRUST)
    assert order == ["a", "b", "vw", "w", "xy", "y"]


def test_a_new_encryption_key_is_readable_before_it_is_used_and_old_data_stay_readable(first: Layout) -> None:
    def loaded() -> providers.EncryptionProviderChain:
        parsed = configuration.parse((first.pki / encryption.FILE).read_bytes())
        transformer = providers.build(parsed, lambda _: providers.IdentityProvider()).for_resource("", "secrets")
        assert transformer is not None
        return transformer

    stages = [loaded()]
    for primary in (False, True):
        file_transaction.commit(first, encryption.with_key(first, "new", b"k" * 32, primary))
        stages.append(loaded())
    before, trusting, switched = stages
    for reader, writer in ((before, trusting), (trusting, switched), (switched, before)):
        assert reader.open(writer.seal(b"secret", b"key"), b"key")[0] == b"secret"
    assert switched.seal(b"secret", b"key").startswith(b"k8s:enc:aesgcm:v1:new:")


@pytest.mark.parametrize(
    "content", ["resources: [{resources: [secrets], providers: [{kms: {}}]}]", "resources: []", "{"]
)
def test_keys_that_are_kept_elsewhere_are_not_rotated(first: Layout, content: str) -> None:
    with pytest.raises(CommandError, match="rotate them there"):
        encryption.check_rotatable(replace(SETTINGS, extra_config={encryption.FLAG: "/own.yaml"}), first)
    (first.pki / encryption.FILE).write_text(content)
    with pytest.raises(CommandError, match=encryption.FILE):
        encryption.check_rotatable(SETTINGS, first)


def test_an_admin_kubeconfig_in_system_masters_is_replaced(first: Layout) -> None:
    def subject() -> str:
        return next(expiry.subject for expiry in certificates.expiries(first, CLOCK) if expiry.name == "admin.conf")

    ca = certificates.load_ca(first.pki, "ca", CLOCK)
    earlier = ca.issue("kubernetes-admin", ["system:masters"])
    first.admin_kubeconfig.write_bytes(certificates.kubeconfig(SETTINGS.server, ca.certificate_pem, earlier))
    assert subject() == "CN=kubernetes-admin,O=system:masters"
    certificates.ensure(SETTINGS, first, CLOCK)
    assert subject() == "CN=kubernetes-admin,O=kubeadm:cluster-admins"


async def test_an_unreadable_report_affects_only_its_worker(first: Layout) -> None:
    depth = 20 * sys.getrecursionlimit()
    reports = {"b": '{"unknown":' + "[" * depth + "]" * depth + "}", "c": "{", "d": '{"id":"r","finished":1}'}
    nodes = [
        {"metadata": {"name": name, "annotations": {rotation_record.ANNOTATION: text}}}
        for name, text in reports.items()
    ]
    client = AsyncMock()
    client.get.return_value, client.find.return_value = {"items": nodes}, None
    workers, progress = await KeyRotationCoordinator("ca", SETTINGS, first, CLOCK, print, 1.0)._progress(client)
    assert workers == ["b", "c", "d"]
    assert progress == {"d": Progress(id="r", finished=RotationPhase.PREPARE)}
