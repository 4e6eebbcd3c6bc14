"""The flags that `skiff up` passes are accepted, and invalid combinations are reported before anything starts."""

from __future__ import annotations

import ssl
from pathlib import Path

import pytest

from apiserver import options
from skiff.node.config import component_processes
from skiff.node.config.settings import ClusterSettings, Layout

#: Those of upstream's apiserver 1.36, as its --help lists them.
UPSTREAMS = """
admission-control admission-control-config-file advertise-address aggregator-reject-forwarding-redirect
allow-metric-labels allow-metric-labels-manifest allow-privileged anonymous-auth api-audiences
audit-log-batch-buffer-size audit-log-batch-max-size audit-log-batch-max-wait audit-log-batch-throttle-burst
audit-log-batch-throttle-enable audit-log-batch-throttle-qps audit-log-compress audit-log-format audit-log-maxage
audit-log-maxbackup audit-log-maxsize audit-log-mode audit-log-path audit-log-truncate-enabled
audit-log-truncate-max-batch-size audit-log-truncate-max-event-size audit-log-version audit-policy-file
audit-webhook-batch-buffer-size audit-webhook-batch-max-size audit-webhook-batch-max-wait
audit-webhook-batch-throttle-burst audit-webhook-batch-throttle-enable audit-webhook-batch-throttle-qps
audit-webhook-config-file audit-webhook-initial-backoff audit-webhook-mode audit-webhook-truncate-enabled
audit-webhook-truncate-max-batch-size audit-webhook-truncate-max-event-size audit-webhook-version
authentication-config authentication-token-webhook-cache-ttl authentication-token-webhook-config-file
authentication-token-webhook-version authorization-config authorization-mode authorization-policy-file
authorization-webhook-cache-authorized-ttl authorization-webhook-cache-unauthorized-ttl
authorization-webhook-config-file authorization-webhook-version bind-address cert-dir client-ca-file
contention-profiling coordinated-leadership-lease-duration coordinated-leadership-renew-deadline
coordinated-leadership-retry-period cors-allowed-origins debug-socket-path default-not-ready-toleration-seconds
default-unreachable-toleration-seconds delete-collection-workers disable-admission-plugins disable-http2-serving
disabled-metrics egress-selector-config-file emulated-version emulation-forward-compatible enable-admission-plugins
enable-aggregator-routing enable-bootstrap-token-auth enable-garbage-collector enable-logs-handler
enable-priority-and-fairness encryption-provider-config encryption-provider-config-automatic-reload
endpoint-reconciler-type etcd-cafile etcd-certfile etcd-compaction-interval etcd-count-metric-poll-period
etcd-db-metric-poll-interval etcd-healthcheck-timeout etcd-keyfile etcd-prefix etcd-readycheck-timeout etcd-servers
etcd-servers-overrides event-ttl external-hostname feature-gates goaway-chance http2-max-streams-per-connection
kubelet-certificate-authority kubelet-client-certificate kubelet-client-key kubelet-preferred-address-types
kubelet-timeout kubernetes-service-node-port lease-reuse-duration-seconds livez-grace-period log-flush-frequency
log-json-info-buffer-size log-json-split-stream log-text-info-buffer-size log-text-split-stream logging-format
max-connection-bytes-per-sec
max-mutating-requests-inflight max-requests-inflight min-compatibility-version min-request-timeout oidc-ca-file
oidc-client-id oidc-groups-claim oidc-groups-prefix oidc-issuer-url oidc-required-claim oidc-signing-algs
oidc-username-claim oidc-username-prefix peer-advertise-ip peer-advertise-port peer-ca-file permit-address-sharing
permit-port-sharing profiling proxy-client-cert-file proxy-client-key-file request-timeout requestheader-allowed-names
requestheader-client-ca-file requestheader-extra-headers-prefix requestheader-group-headers requestheader-uid-headers
requestheader-username-headers runtime-config runtime-config-emulation-forward-compatible secure-port
send-retry-after-while-not-ready-once service-account-extend-token-expiration service-account-issuer
service-account-jwks-uri service-account-key-file service-account-lookup service-account-max-token-expiration
service-account-signing-endpoint service-account-signing-key-file service-cluster-ip-range service-node-port-range
show-hidden-metrics-for-version shutdown-delay-duration shutdown-send-retry-after
shutdown-watch-termination-grace-period storage-backend storage-initialization-timeout storage-media-type
strict-transport-security-directives tls-cert-file tls-cipher-suites tls-curve-preferences tls-min-version
tls-private-key-file tls-sni-cert-key token-auth-file tracing-config-file v vmodule watch-cache watch-cache-sizes
"""
SETTINGS = ClusterSettings(node_name="n1", node_ip="192.0.2.1")


def test_the_plan_is_understood(tmp_path: Path) -> None:
    layout = Layout(tmp_path, tmp_path, tmp_path)
    process = component_processes.apiserver(SETTINGS, layout)
    values = options.build_flag_set().parse_or_raise(process.argv[3:])
    assert values["authorization-mode"] == ("Node", "RBAC")
    assert values["service-cluster-ip-range"] == SETTINGS.service_cidr


@pytest.fixture
def files(tmp_path: Path) -> list[str]:
    (tmp_path / "pem").write_text("")
    pem = tmp_path / "pem"
    return [f"--tls-cert-file={pem}", f"--tls-private-key-file={pem}"]


@pytest.mark.parametrize(
    ("flags", "sentence"),
    [
        (["--etcd-servers=https://x:1"], "--etcd-cafile is required"),
        (["--etcd-servers=https://x:1,http://y:1"], "either all or none"),
        (["--etcd-servers=http://x:1", "--service-cluster-ip-range=10.0.0.1/8"], "has host bits set"),
        (["--etcd-servers=http://x:1", "--service-node-port-range=x"], "is not of the form"),
        (["--etcd-servers=http://x:1", "--advertise-address=here"], "is not an IP address"),
        (["--etcd-servers=http://x:1", "--etcd-prefix=/other"], "only /registry is supported"),
        (["--etcd-servers=http://x:1", "--allow-privileged=false"], "pod-security.kubernetes.io/enforce"),
        (["--strict-transport-security-directives=max-age=9,always"], "'always' is not max-age=SECONDS"),
        ([], "--etcd-servers is required"),
        (["--etcd-servers=http://x:1", "--tls-private-key-file="], "--tls-private-key-file is required"),
    ],
)
def test_invalid_flags_give_short_error(
    flags: list[str], sentence: str, files: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        options.parse([*files, *flags])
    output = capsys.readouterr().err
    assert sentence in output
    assert output.count("\n") == 1


def test_derived_options(files: list[str]) -> None:
    flags = ["--etcd-servers=http://x:1", "--service-node-port-range=30000-30010", "--advertise-address=192.0.2.7"]
    chosen = options.parse([*files, *flags, "--runtime-config=api/v1,api/alpha=false"])
    assert chosen.values["runtime-config"] == {"api/v1": True, "api/alpha": False}
    assert chosen.node_ports == range(30000, 30011)
    assert chosen.address == "192.0.2.7"
    assert chosen.etcd_tls is None


def test_every_flag_of_upstream_is_known() -> None:
    flags = options.build_flag_set().usage()
    assert [name for name in UPSTREAMS.split() if f"--{name} " not in flags] == []


def test_noop_flags_are_accepted_and_important_ones_warn(files: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    more = "--delete-collection-workers=5 --min-request-timeout=600 --goaway-chance 0.1 --profiling"
    more += " --feature-gates=GenericWorkload=false"
    kinds = "--runtime-config=api/all=true,apps/v1=true,v1=true,batch/v1/jobs=true,batch/v1beta1=true"
    options.parse([*files, "--etcd-servers=http://x:1", *more.split(), kinds])
    assert capsys.readouterr().err == "apiserver: --runtime-config: batch/v1beta1 is not served\n"
    options.parse([*files, "--etcd-servers=http://x:1", "--admission-control=X"])
    assert capsys.readouterr().err == "apiserver: --admission-control has no effect: use --enable-admission-plugins\n"


def test_certificate_is_read_or_generated_in_cert_dir(tmp_path: Path) -> None:
    flags = ["--etcd-servers=http://x:1", f"--cert-dir={tmp_path / 'new'}"]
    values = options.parse(flags).values
    created = Path(values["tls-cert-file"]).read_bytes()
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(values["tls-cert-file"], values["tls-private-key-file"])
    assert options.parse(flags).values["tls-cert-file"] == str(tmp_path / "new/apiserver.crt")
    assert Path(values["tls-cert-file"]).read_bytes() == created
