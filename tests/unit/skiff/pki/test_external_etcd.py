"""Certificates of a store outside the cluster: nothing renews them but a second `skiff certs etcd`."""

from __future__ import annotations

from pathlib import Path

import pytest

from component_base.pki import CertificateAuthority, days_until_expiry
from skiff.errors import CommandError
from skiff.health import local
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.pki import certificates, external_etcd
from tests.support.manual_clock import ManualClock

NOW = 1_800_000_000.0
DAY = 86_400.0
MEMBERS = ("10.0.1.1", "10.0.1.2")
WANTED = ClusterSettings(
    node_name="a", node_ip="127.0.0.1", etcd_servers=("https://10.0.1.1:2379",), etcd_certificates=True
)


def names(files: list[Path], directory: Path) -> list[str]:
    return [str(file.relative_to(directory)) for file in files]


def test_certificates_last_as_long_as_ca(tmp_path: Path) -> None:
    created = external_etcd.generate(tmp_path, MEMBERS, ManualClock(NOW))
    assert names(created, tmp_path) == ["ca.crt", "client.crt", "10.0.1.1/server.crt", "10.0.1.2/server.crt"]
    assert {days_until_expiry(file.read_bytes(), NOW) for file in created} == {3650}
    later = ManualClock(NOW + 3000 * DAY)
    assert names(external_etcd.generate(tmp_path, (*MEMBERS, "10.0.1.3"), later), tmp_path) == ["10.0.1.3/server.crt"]
    with pytest.raises(CommandError, match=r"ca\.crt has expired; pass a new directory"):
        external_etcd.generate(tmp_path, MEMBERS, ManualClock(NOW + 3651 * DAY))


def test_ca_without_key_is_not_replaced(tmp_path: Path) -> None:
    external_etcd.generate(tmp_path, MEMBERS, ManualClock(NOW))
    (tmp_path / "ca.key").unlink()
    with pytest.raises(CommandError, match=r"ca\.key.*restore the file"):
        external_etcd.generate(tmp_path, MEMBERS, ManualClock(NOW))


@pytest.mark.slow
def test_one_year_certificates_are_renewed(tmp_path: Path) -> None:
    directory, layout = tmp_path / "certificates", Layout.of(tmp_path / "state")
    external_etcd.generate(directory, MEMBERS, ManualClock(NOW))
    ca = CertificateAuthority.load(directory / "ca.crt", directory / "ca.key", ManualClock(NOW))
    ca.issue("kube-apiserver-etcd-client").write(directory / "client.crt", directory / "client.key")
    late = ManualClock(NOW + 360 * DAY)
    certificates.ensure(WANTED, layout, late)
    external_etcd.import_certificates(layout, directory)

    def advice() -> list[str]:
        findings = local.inspect_cluster(WANTED, layout, late)
        return [each.hint for each in findings if each.subject == "certificates" and not each.ok]

    assert [each.partition(",")[0] for each in advice()] == ["run `skiff certs etcd` with its DIRECTORY"]
    assert names(external_etcd.generate(directory, MEMBERS, late), directory) == ["client.crt"]
    external_etcd.import_certificates(layout, directory)
    assert advice() == []
