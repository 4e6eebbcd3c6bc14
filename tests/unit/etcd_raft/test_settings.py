"""The command line: etcd's flags become checked settings, and an invalid one gets one sentence."""

from __future__ import annotations

import ssl
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from component_base import pki
from component_base.http2.certificates import server_context
from component_base.http2.pings import KeepaliveSettings
from etcd_raft.cluster_bootstrap import initial_members
from etcd_raft.front import settings
from etcd_raft.front.certificates import CertificatePolicy
from etcd_raft.store.compaction import CompactionSchedule, HistoryRetention
from etcd_raft.transport.addresses import parse_url
from tests.support.revocations import revocation_list


@pytest.mark.parametrize("cores", [1, 2, 3, 4])
def test_peers_get_a_thread_if_there_are_cores_for_it(cores: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.sched_getaffinity", lambda _: set(range(cores)))
    assert settings.parse([]).has_peer_thread == (cores == 4)
    assert settings.parse(["--peer-thread=on"]).has_peer_thread
    assert not settings.parse(["--peer-thread=off"]).has_peer_thread


def test_the_defaults_are_etcds() -> None:
    parsed = settings.parse([])
    assert parsed.name == "default"
    assert parsed.data_dir == Path("default.etcd")
    assert [str(a) for a in parsed.listen_client] == ["http://localhost:2379"]
    assert parsed.initial_cluster == {"default": ("http://localhost:2380",)}
    assert (parsed.heartbeat_seconds, parsed.election_ticks) == (0.1, 10)
    assert parsed.request_seconds == 7.0


def test_flags_passed_by_skiff(tmp_path: Path) -> None:
    for name in ("server.crt", "server.key", "ca.crt", "peer.crt", "peer.key"):
        (tmp_path / name).write_text("x")
    parsed = settings.parse(
        [
            "--name=node-1",
            f"--data-dir={tmp_path / 'etcd'}",
            "--listen-client-urls=unix:///run/etcd.sock,https://127.0.0.1:2379,https://10.0.0.1:2379",
            "--advertise-client-urls=https://10.0.0.1:2379",
            "--listen-peer-urls=https://10.0.0.1:2380",
            "--initial-advertise-peer-urls=https://10.0.0.1:2380",
            "--initial-cluster=node-1=https://10.0.0.1:2380",
            f"--cert-file={tmp_path / 'server.crt'}",
            f"--key-file={tmp_path / 'server.key'}",
            f"--trusted-ca-file={tmp_path / 'ca.crt'}",
            "--client-cert-auth",
            f"--peer-cert-file={tmp_path / 'peer.crt'}",
            f"--peer-key-file={tmp_path / 'peer.key'}",
            f"--peer-trusted-ca-file={tmp_path / 'ca.crt'}",
            "--peer-client-cert-auth",
            "--listen-metrics-urls=http://127.0.0.1:2381",
        ]
    )
    assert parsed.client_tls is not None
    assert parsed.client_tls.require_client_certificate
    assert parsed.peer_client_tls is not None
    assert [url.target for url in parsed.listen_client] == ["unix:///run/etcd.sock", "127.0.0.1:2379", "10.0.0.1:2379"]


def test_trusted_ca_requires_client_certificates(tmp_path: Path) -> None:
    flags = [f"--{flag}-file={tmp_path / 'any'}" for flag in ("cert", "key", "trusted-ca")]
    (tmp_path / "any").write_text("x")
    parsed = settings.parse(["--listen-client-urls=https://127.0.0.1:2379", *flags])
    assert parsed.client_tls is not None
    assert parsed.client_tls.require_client_certificate


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (["--listen-client-urls=http://0.0.0.0:1"], "neither TLS nor loopback"),
        (["--listen-client-urls=2379"], "does not begin with http"),
        (["--listen-client-urls=http://localhost"], "not of the form"),
        (["--initial-cluster=a=http://localhost:2380"], "does not name this member"),
        (["--initial-cluster=default=http://localhost:1"], "make them equal"),
        (["--initial-cluster=default"], "not of the form name="),
        (["--initial-cluster=default=http://localhost:2380,b=http://localhost:2380"], "is listed twice"),
        (["--listen-client-urls=https://localhost:1"], "--cert-file and --key-file are needed"),
        (["--election-timeout=200"], "less than 5 times"),
        (["--auto-compaction-retention=-1h"], "must not be negative"),
        (["--auto-compaction-retention=soon"], "not a duration"),
        (["--cert-file=/nowhere", "--key-file=/nowhere", "--listen-client-urls=https://localhost:1"], "no file"),
        (["--initial-cluster-state=old"], "not one of"),
        (["--auto-tls"], "make certificates"),
        (["--enable-v2=true"], "use the v3 API"),
        (["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"], "min version (TLS1.3) is greater than"),
        (["--tls-min-version=TLS1.3", "--cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA"], "only TLS1.3 is enabled"),
        (["--cipher-suites=TLS_RSA_WITH_RC4_128_SHA"], "unexpected TLS cipher suite"),
        (["--tls-min-version=TLS1.1"], "not one of"),
        (["--tls-max-version=TLS1.1"], "not one of TLS1.2, TLS1.3"),
        (["--feature-gates=Sparkle=true"], "unrecognized feature gate: Sparkle"),
        (["--feature-gates=InitialCorruptCheck=maybe"], "not true or false"),
        (["--max-learners=2"], "one learner at a time"),
        (["--proxy=on"], "give clients all members"),
        (["--discovery-token=x"], "list the members"),
        (["--auth-token=jwt,pub-key=x"], "needs sign-method, one of HS256"),
        (["--client-crl-file=/nowhere"], "cannot read /nowhere: No such file"),
        ([f"--peer-crl-file={__file__}"], "is not a CRL in PEM or DER"),
        (["--peer-cert-allowed-cn=a"], "needs --peer-client-cert-auth"),
        (["--peer-client-cert-auth", "--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b"], "give one of them"),
    ],
)
def test_invalid_flags(arguments: list[str], sentence: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        settings.parse(arguments)
    assert ended.value.code == 2
    output = capsys.readouterr().err
    assert sentence in output
    assert len(output.strip().splitlines()) == 1


def test_remote_plaintext_requires_opt_in() -> None:
    parsed = settings.parse(["--listen-client-urls=http://0.0.0.0:2379", "--allow-plaintext"])
    assert parsed.listen_client[0].host == "0.0.0.0"


def test_the_environment_fills_in_for_flags(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ETCD_NAME", "from-environment")
    monkeypatch.setenv("ETCD_SNAPSHOT_COUNT", "77")
    parsed = settings.parse(["--snapshot-count=78"])
    assert (parsed.name, parsed.values["snapshot-count"]) == ("from-environment", 78)


def test_founders_compute_the_same_ids_whatever_the_order() -> None:
    own = "--initial-advertise-peer-urls=http://localhost:1"
    one = settings.parse(["--name=a", own, "--initial-cluster=a=http://localhost:1,b=http://localhost:2"])
    two = settings.parse(["--name=a", own, "--initial-cluster=b=http://localhost:2,a=http://localhost:1"])
    assert {m.name: m.id for m in initial_members(one)} == {m.name: m.id for m in initial_members(two)}
    other = settings.parse(["--name=a", own, "--initial-cluster=a=http://localhost:1", "--initial-cluster-token=x"])
    assert initial_members(other)[0].id != initial_members(one)[0].id


def test_addresses() -> None:
    assert parse_url("https://[::1]:2379").target == "[::1]:2379"
    assert parse_url("https://[::1]:2379").is_loopback
    assert not parse_url("http://10.0.0.1:1").is_loopback
    with pytest.raises(ValueError, match="more than a host and a port"):
        parse_url("http://localhost:1/x")


def test_keepalive_has_etcds_defaults_and_a_zero_means_grpcs() -> None:
    assert settings.parse([]).client_keepalive == KeepaliveSettings(7200.0, 20.0, min_ping_seconds=5.0)
    keepalive = settings.parse(["--grpc-keepalive-min-time=0s", "--grpc-keepalive-interval=0s"]).client_keepalive
    assert keepalive == KeepaliveSettings(7200.0, 20.0, min_ping_seconds=300.0)
    keepalive = settings.parse(["--grpc-keepalive-interval=10s", "--grpc-keepalive-timeout=3s"]).client_keepalive
    assert (keepalive.ping_seconds, keepalive.pong_seconds) == (10.0, 3.0)


def test_retention_by_revisions_and_by_time() -> None:
    by_revision = HistoryRetention(CompactionSchedule(revisions=100))
    assert [by_revision.observe(r) for r in (50, 150, 1000)] == [0, 50, 900]
    hourly = CompactionSchedule(seconds=3600.0)
    assert hourly.period == 360.0
    by_time = HistoryRetention(hourly)
    looks = [by_time.observe(revision) for revision in range(100, 112)]
    assert looks == [0] * 10 + [100, 101]


def test_flags_of_etcds_deployments_are_accepted() -> None:
    parsed = settings.parse(
        [
            "--experimental-initial-corrupt-check=true",
            "--experimental-corrupt-check-time=4h",
            "--experimental-watch-progress-notify-interval=5s",
            "--enable-v2=false",
            "--max-snapshots=5",
            "--grpc-keepalive-min-time=5s",
            "--log-outputs=stderr",
            "--metrics=extensive",
            "--auto-compaction-retention=8",
            "--max-txn-ops=10000",
            "--quota-backend-bytes=-1",
            "--listen-client-http-urls=http://localhost:2378",
            "--peer-skip-client-san-verification",
            "--proxy=off",
            "--debug",
        ]
    )
    assert parsed.verbosity == 4
    assert [str(address) for address in parsed.listen_metrics] == ["http://localhost:2378"]
    assert (parsed.initial_corrupt_check, parsed.corruption_check_seconds) == (True, 4 * 3600.0)
    assert (parsed.progress_notify_seconds, parsed.values["max-txn-ops"]) == (5.0, 10_000)


def test_the_flags_that_kubeadm_gives_to_etcd_3_6() -> None:
    parsed = settings.parse(["--feature-gates=InitialCorruptCheck=true", "--watch-progress-notify-interval=5s"])
    assert (parsed.initial_corrupt_check, parsed.progress_notify_seconds) == (True, 5.0)
    assert not settings.parse(["--feature-gates=InitialCorruptCheck=false,LeaseCheckpoint=true"]).initial_corrupt_check


def test_versions_and_ciphers_of_tls(tmp_path: Path) -> None:
    pair = pki.CertificateAuthority.create("ca").issue("m", usages=pki.CertificateUsage.SERVER, ips=["127.0.0.1"])
    pair.write(tmp_path / "crt", tmp_path / "key")
    served = [f"--cert-file={tmp_path / 'crt'}", f"--key-file={tmp_path / 'key'}"]
    served.append("--listen-client-urls=https://localhost:2379")
    suites = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_AES_128_GCM_SHA256"
    tls = settings.parse([*served, f"--cipher-suites={suites}", "--tls-max-version=TLS1.2"]).client_tls
    assert tls is not None
    context = server_context(tls)
    assert context.maximum_version is ssl.TLSVersion.TLSv1_2
    names = [cipher["name"] for cipher in context.get_ciphers() if cipher["protocol"] != "TLSv1.3"]
    assert names == ["ECDHE-ECDSA-CHACHA20-POLY1305", "ECDHE-RSA-AES256-GCM-SHA384"]
    tls = settings.parse([*served, "--tls-min-version=TLS1.3"]).client_tls
    assert tls is not None
    assert server_context(tls).minimum_version is ssl.TLSVersion.TLSv1_3


def test_names_that_certificates_must_have() -> None:
    ca = pki.CertificateAuthority.create("ca")
    pair = ca.issue("etcd-peer", usages=pki.CertificateUsage.SERVER, ips=["127.0.0.1"], dns=["*.etcd.example"])
    der = ssl.PEM_cert_to_DER_cert(pair.certificate.decode())
    assert CertificatePolicy().allows(None)
    assert CertificatePolicy("etcd-peer").allows(der)
    assert not CertificatePolicy("other").allows(der)
    assert not CertificatePolicy("etcd-peer").allows(None)
    assert CertificatePolicy(hosts=("x", "m1.etcd.example")).allows(der)
    assert CertificatePolicy(hosts=("127.0.0.1",)).allows(der)
    assert not CertificatePolicy(hosts=("etcd.example", "a.b.etcd.example")).allows(der)


def test_a_revoked_certificate_is_turned_away(tmp_path: Path) -> None:
    ca, file = pki.CertificateAuthority.create("ca"), tmp_path / "list.crl"
    good, bad = ca.issue("m").certificate, ca.issue("m").certificate
    file.write_bytes(revocation_list(bad).public_bytes(Encoding.PEM))
    admission = settings.parse([f"--client-crl-file={file}"]).client_cert_policy

    def is_admitted(certificate: bytes) -> bool:
        return admission.allows(ssl.PEM_cert_to_DER_cert(certificate.decode()))

    assert (is_admitted(good), is_admitted(bad), admission.allows(None)) == (True, False, True)
    file.write_bytes(revocation_list(good, bad).public_bytes(Encoding.DER))
    assert (is_admitted(good), is_admitted(bad)) == (False, False)
    file.write_bytes(b"half a list")
    assert not is_admitted(good)
    file.unlink()
    assert not is_admitted(good)


def test_fsync_is_on_by_default() -> None:
    assert settings.parse([]).fsync
    assert not settings.parse(["--unsafe-no-fsync"]).fsync
