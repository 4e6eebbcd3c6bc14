"""The hardened profile, the datastore's listeners, and the check of runc."""

import base64
from pathlib import Path

import pytest
from msgspec.structs import replace

from apiserver.audit import policy
from component_base.clock import SystemClock
from component_base.pki import CertificateAuthority, spki_hash
from skiff.errors import CommandError
from skiff.node.addons import bootstrap_manifests
from skiff.node.config import component_processes, profiles
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import runc_advisories
from skiff.node.membership import token_discovery

LAYOUT = Layout.of(Path("/s"))
NODE = ClusterSettings(node_name="a", node_ip="10.0.0.1", etcd_exposed=False)
HARDENED = replace(NODE, profile="hardened", classic_tokens=False)


def flags(node: ClusterSettings) -> list[str]:
    return [flag for process in component_processes.processes(node, LAYOUT) for flag in process.argv]


def test_joining_nodes_inherit_the_profile() -> None:
    worker = token_discovery.worker_settings(
        bootstrap_manifests.cluster_settings(HARDENED)["data"], "https://a:6443", "b"
    )
    assert "--seccomp-default=true" in flags(worker)
    assert {"--anonymous-auth=false", "--classic-tokens=false"} <= set(flags(replace(worker, role="control-plane")))
    assert "--anonymous-auth=false" not in flags(NODE)
    assert "profile" not in bootstrap_manifests.cluster_settings(NODE)["data"], (
        "it keeps what another node has published"
    )
    policy.load(profiles.AUDIT_POLICY.read_text())


def test_other_settings_cannot_silently_undo_the_profile(tmp_path: Path) -> None:
    file = tmp_path / "admission.yaml"
    node = replace(HARDENED, extra_config={"apiserver.admission-control-config-file": str(file)})
    file.write_text(profiles.ADMISSION.read_text())
    profiles.check(node)
    file.write_text("plugins: [name: ResourceQuota]")
    with pytest.raises(CommandError, match="does not configure PodSecurity"):
        profiles.check(node)
    with pytest.raises(CommandError, match="--classic-tokens"):
        profiles.check(replace(HARDENED, classic_tokens=True))


async def test_ca_data_replaces_anonymous_discovery_if_it_matches_the_hash() -> None:
    ours, other = (CertificateAuthority.create(name).certificate_pem for name in "ab")
    join_args = "127.0.0.1:1", "abcdef.0123456789abcdef", spki_hash(ours)
    invited = token_discovery.parse_join_target(*join_args, base64.b64encode(ours + other).decode())
    assert await token_discovery.discover(invited, SystemClock()) == ours
    for wrong in (base64.b64encode(other).decode(), "cut off"):
        with pytest.raises(CommandError, match="--ca-data"):
            token_discovery.parse_join_target(*join_args, wrong)


@pytest.mark.parametrize(
    ("node", "listeners"),
    [
        (NODE, 0),
        (replace(NODE, etcd_exposed=True), 2),
        (replace(NODE, etcd_exposed=None), 2),
        (replace(NODE, store_peers={"b": "https://10.0.0.2:2380"}), 2),
    ],
)
def test_the_datastore_listens_on_the_lan_only_if_it_may_have_peers(node: ClusterSettings, listeners: int) -> None:
    assert sum(flag.startswith("--listen-") and "10.0.0.1" in flag for flag in flags(node)) == listeners


@pytest.mark.parametrize(
    ("version", "escapes"),
    [
        *[("1.0.0~rc93", 4), ("1.1.5+ds1", 4), ("1.1.15", 3), ("1.2.7", 3), ("1.3.0-0ubuntu2", 3), ("1.4.0-rc.2", 3)],
        *[("1.2.8", 0), ("1.3.10", 0), ("1.4.0", 0), ("2.0.0-rc.1", 0)],
    ],
)
def test_known_escapes_of_runc(version: str, escapes: int) -> None:
    assert len(runc_advisories.known_escapes(version)) == escapes
    assert not runc_advisories.known_escapes(version, changelog=" ".join(runc_advisories.FIXED_IN))


def test_an_unrecognized_runc_is_not_reported_as_safe() -> None:
    assert not runc_advisories.inspect("/bin/true")[0]
