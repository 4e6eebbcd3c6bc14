"""Certificates of a store outside the cluster: nothing renews them but a second `skiff certs store`."""

from __future__ import annotations

from pathlib import Path

import pytest

from component_base.pki import CertificateAuthority, days_left
from skiff.cluster import health
from skiff.cluster.config.settings import ClusterSettings, Layout, SettingsError
from skiff.cluster.pki import certificates, external_etcd
from tests.manual_clock import ManualClock

NOW = 1_800_000_000.0
DAY = 86_400.0
MEMBERS = ("10.0.1.1", "10.0.1.2")
WANTED = ClusterSettings(
    node_name="a", node_ip="127.0.0.1", etcd_servers=("https://10.0.1.1:2379",), etcd_certificates=True
)


def names(files: list[Path], folder: Path) -> list[str]:
    return [str(file.relative_to(folder)) for file in files]


def test_they_last_as_long_as_their_authority_and_are_kept_meanwhile(tmp_path: Path) -> None:
    made = external_etcd.make(tmp_path, MEMBERS, ManualClock(NOW))
    assert names(made, tmp_path) == ["ca.crt", "client.crt", "10.0.1.1/server.crt", "10.0.1.2/server.crt"]
    assert {days_left(file.read_bytes(), NOW) for file in made} == {3650}
    later = ManualClock(NOW + 3000 * DAY)
    assert names(external_etcd.make(tmp_path, (*MEMBERS, "10.0.1.3"), later), tmp_path) == ["10.0.1.3/server.crt"]
    with pytest.raises(SettingsError, match=r"ca\.crt has expired; pass a new directory"):
        external_etcd.make(tmp_path, MEMBERS, ManualClock(NOW + 3651 * DAY))


def test_an_authority_without_its_key_is_not_replaced(tmp_path: Path) -> None:
    external_etcd.make(tmp_path, MEMBERS, ManualClock(NOW))
    (tmp_path / "ca.key").unlink()
    with pytest.raises(SettingsError, match=r"ca\.key.*restore the file"):
        external_etcd.make(tmp_path, MEMBERS, ManualClock(NOW))


def test_those_of_one_year_are_renewed_for_masters_too_as_doctor_says(tmp_path: Path) -> None:
    folder, layout = tmp_path / "certificates", Layout.of(tmp_path / "state")
    external_etcd.make(folder, MEMBERS, ManualClock(NOW))
    authority = CertificateAuthority.load(folder / "ca.crt", folder / "ca.key", ManualClock(NOW))
    authority.issue("kube-apiserver-etcd-client").write(folder / "client.crt", folder / "client.key")
    late = ManualClock(NOW + 360 * DAY)
    certificates.ensure(WANTED, layout, late)
    external_etcd.keep(layout, folder)

    def advice() -> list[str]:
        found = health.inspect_cluster(WANTED, layout, late)
        return [each.advice for each in found if each.subject == "certificates" and not each.ok]

    assert [each.partition(",")[0] for each in advice()] == ["run `skiff certs store` with its DIRECTORY"]
    assert names(external_etcd.make(folder, MEMBERS, late), folder) == ["client.crt"]
    external_etcd.keep(layout, folder)
    assert advice() == []
