"""Converts the command line, with etcd's flags, to one checked value. Opens and contacts nothing."""

import os
import ssl
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from component_base.durations import parse_duration
from component_base.flags import Flag, FlagError, FlagSet, FlagValues
from component_base.http2.pings import KeepaliveSettings
from component_base.rpc import ClientTls, ServerTls
from component_base.tls_options import TlsOptions, parse_suites
from etcd_raft.front import certificates, compatibility_flags, cors
from etcd_raft.front.certificates import CertificatePolicy
from etcd_raft.store.auth.jwt_tokens import SigningError, SigningOptions, parse_token_flag
from etcd_raft.transport.addresses import Address, parse_url

PROGRAM = "etcd_raft"
_TLS_VERSIONS = {"TLS1.2": ssl.TLSVersion.TLSv1_2, "TLS1.3": ssl.TLSVersion.TLSv1_3}


@dataclass(frozen=True, slots=True)
class StoreSettings:
    """The validated configuration of a member, from etcd's flags."""

    #: By the names of the flags, for those that are used as they were given.
    values: FlagValues
    name: str
    data_dir: Path
    #: Whether the WAL is fsynced before a write is acknowledged.
    fsync: bool
    listen_client: tuple[Address, ...]
    listen_peer: tuple[Address, ...]
    listen_metrics: tuple[Address, ...]
    advertise_client_urls: tuple[str, ...]
    advertise_peer_urls: tuple[str, ...]
    peer_hosts_file: Path | None
    #: Peer URLs by member name.
    initial_cluster: dict[str, tuple[str, ...]]
    is_new_cluster: bool
    client_tls: ServerTls | None
    peer_tls: ServerTls | None
    peer_client_tls: ClientTls | None
    client_keepalive: KeepaliveSettings
    client_cert_policy: CertificatePolicy
    peer_cert_policy: CertificatePolicy
    heartbeat_seconds: float
    election_ticks: int
    catch_up_entries: int
    #: Seconds for `periodic`, revisions for `revision`; 0 turns compaction off.
    compaction_retention: float
    progress_notify_seconds: float
    initial_corrupt_check: bool
    #: 0: running members are not compared.
    corruption_check_seconds: float
    #: None: simple tokens, which expire --auth-token-ttl after their last use.
    signed_tokens: SigningOptions | None
    browsers: cors.CorsPolicy
    verbosity: int

    @property
    def has_peer_thread(self) -> bool:
        """Whether Raft peer traffic gets its own thread, according to --peer-thread.

        `auto` requires at least four CPUs, because a second thread slows down small writes when threads share cores.
        """
        mode = self.values["peer-thread"]
        return len(os.sched_getaffinity(0)) >= 4 if mode == "auto" else bool(mode == "on")

    @property
    def request_seconds(self) -> float:
        return 5.0 + 2 * self.election_ticks * self.heartbeat_seconds


def flag_set() -> FlagSet:
    flags = FlagSet(PROGRAM, "a member of the store: etcd's v3 API over a replicated log")
    flags.string("name", "default", "this member's name, as in --initial-cluster")
    flags.string("data-dir", "", "data directory, for the WAL and snapshots (default <name>.etcd)")
    flags.string("wal-dir", "", "dedicated WAL directory (default <data-dir>/member/wal)")
    flags.boolean("unsafe-no-fsync", False, "disable fsync, for tests; a power loss can lose data")
    flags.strings("listen-client-urls", ["http://localhost:2379"], "URLs to listen on for client traffic")
    flags.strings("listen-client-http-urls", [], "additional URLs for /health, /version and /metrics")
    flags.strings("advertise-client-urls", [], "client URLs to advertise (default --listen-client-urls)")
    flags.strings("listen-peer-urls", ["http://localhost:2380"], "URLs to listen on for peer traffic")
    flags.strings("initial-advertise-peer-urls", ["http://localhost:2380"], "peer URLs to advertise")
    flags.strings("listen-metrics-urls", [], "where /metrics, /health, /livez and /readyz are served")
    flags.choice("metrics", "basic", ("basic", "extensive"), "`extensive` adds gRPC latency histograms")
    flags.string("peer-hosts-file", "", "URLs of hosts on which to look for members that have moved; read when needed")
    flags.choice("peer-thread", "auto", ("auto", "on", "off"), "a second thread talks to peers; auto: from 4 cores on")
    flags.string("initial-cluster", "", "members of the new cluster: name=peer-url,…")
    flags.choice("initial-cluster-state", "new", ("new", "existing"), "new cluster, or join one after `member add`")
    flags.string("initial-cluster-token", "etcd-cluster", "distinguishes clusters that have the same addresses")
    flags.boolean("force-new-cluster", False, "force a new one-member cluster from this member's data")
    for prefix, description in (("", "client"), ("peer-", "peer")):
        flags.string(f"{prefix}cert-file", "", f"certificate of the {description} listeners")
        flags.string(f"{prefix}key-file", "", f"key of --{prefix}cert-file")
        flags.string(f"{prefix}trusted-ca-file", "", f"CA that must have signed every {description}'s certificate")
        flags.boolean(f"{prefix}client-cert-auth", False, "authenticate users by certificate; needs a trusted CA")
    flags.string("peer-client-cert-file", "", "client certificate for peer connections (default --peer-cert-file)")
    flags.string("peer-client-key-file", "", "key of --peer-client-cert-file")
    certificates.add_flags(flags)
    flags.boolean("allow-plaintext", False, "permit http:// on other than loopback addresses")
    flags.integer("heartbeat-interval", 100, "milliseconds between a leader's heartbeats", 10, 5000)
    flags.integer("election-timeout", 1000, "milliseconds of silence before an election", 50, 50000)
    for name, default, description in (
        ("snapshot-count", 10_000, "applied entries between snapshots"),
        ("snapshot-catchup-entries", 5000, "entries kept behind a snapshot for members that lag a little"),
        ("max-request-bytes", 1_572_864, "largest request a client may send"),
        ("max-txn-ops", 128, "maximum operations in one transaction"),
    ):
        flags.integer(name, default, description, 1)
    flags.integer("experimental-snapshot-catchup-entries", 0, "older name of --snapshot-catchup-entries", 0)
    flags.integer("quota-backend-bytes", 0, "size at which writes are rejected with NOSPACE (0: 2 GiB; -1: none)")
    flags.string("deferred-sync-prefix", "", "updates under this key prefix wait up to 0.5 s to share an fsync")
    flags.choice("auto-compaction-mode", "periodic", ("periodic", "revision"), "unit of --auto-compaction-retention")
    flags.string("auto-compaction-retention", "0", "history to keep: hours or a duration, or revisions; 0 keeps all")
    flags.string("auth-token", "simple", "simple, or jwt,sign-method=…,priv-key=…,pub-key=…,ttl=…")
    flags.integer("auth-token-ttl", 300, "seconds that a simple token lives unused", 1)
    flags.boolean("pre-vote", True, "enable Raft's pre-vote phase before elections")
    flags.boolean("lease-reads", False, "serve linearizable reads from a leader lease; set on all members or none")
    flags.duration("grpc-keepalive-min-time", 5.0, "clients that ping more often are disconnected (0: 5 minutes)")
    flags.duration("grpc-keepalive-interval", 7200.0, "idle time after which a client is pinged")
    flags.duration("grpc-keepalive-timeout", 20.0, "time to wait after a ping before closing the connection")
    flags.choice("log-level", "info", ("debug", "info", "warn", "error", "panic", "fatal"), "log level")
    flags.boolean("enable-grpc-gateway", True, "serve the JSON gateway under /v3 on the client URLs")
    flags.choice("log-format", "text", ("text", "json", "console"), "log format")
    flags.duration("watch-progress-notify-interval", 600.0, "interval of watch progress notifications")
    flags.boolean("experimental-initial-corrupt-check", False, "check for data corruption at startup")
    for prefix in ("", "experimental-"):
        flags.duration(f"{prefix}corrupt-check-time", 0.0, "interval of cluster corruption checks; 0 disables them")
    cors.add_flags(flags)
    _declare_tls_flags(flags)
    compatibility_flags.add_flags(flags)
    return flags


def parse(arguments: Sequence[str] | None = None) -> StoreSettings:
    """Parses flags and ETCD_* environment variables. Exits with a one-line error if they are invalid."""
    flags = flag_set()
    argv = list(sys.argv[1:] if arguments is None else arguments)
    values = flags.parse(argv)
    # Like etcd, reads ETCD_DATA_DIR and so on for flags that are not given.
    from_env = ((name, os.environ.get("ETCD_" + name.upper().replace("-", "_"))) for name in values)
    values = flags.parse([*(f"--{name}={text}" for name, text in from_env if text and not values.is_set(name)), *argv])
    try:
        return _build_settings(values)
    except FlagError as error:
        sys.stderr.write(f"{PROGRAM}: {error}\n")
        raise SystemExit(2) from None


def _build_settings(values: FlagValues) -> StoreSettings:
    compatibility_flags.reject_unsupported_flags(values)
    heartbeat = values["heartbeat-interval"]
    election = values["election-timeout"]
    if election < 5 * heartbeat:
        raise FlagError(f"--election-timeout: {election} ms is less than 5 times --heartbeat-interval ({heartbeat} ms)")
    plaintext = values["allow-plaintext"]
    peer_urls = values["initial-advertise-peer-urls"]
    for flag in ("initial-advertise-peer-urls", "advertise-client-urls"):
        for url in values[flag]:
            _parse_address(flag, url)
    client = _listen_addresses(values, "listen-client-urls", plaintext)
    peer = _listen_addresses(values, "listen-peer-urls", plaintext)
    notify = values["experimental-watch-progress-notify-interval"] or values["watch-progress-notify-interval"]
    # As in etcd, 0 keeps gRPC's default.
    interval = values["grpc-keepalive-interval"]
    timeout = values["grpc-keepalive-timeout"]
    if interval <= 0 or timeout <= 0:
        interval = 7200.0
        timeout = 20.0
    return StoreSettings(
        values=values,
        name=values["name"],
        data_dir=Path(values["data-dir"] or f"{values['name']}.etcd"),
        fsync=not values["unsafe-no-fsync"],
        listen_client=client,
        listen_peer=peer,
        listen_metrics=(
            *_listen_addresses(values, "listen-metrics-urls", plaintext=True),
            *_listen_addresses(values, "listen-client-http-urls", plaintext),
        ),
        advertise_client_urls=values["advertise-client-urls"] or values["listen-client-urls"],
        advertise_peer_urls=peer_urls,
        peer_hosts_file=Path(values["peer-hosts-file"]) if values["peer-hosts-file"] else None,
        initial_cluster=initial_cluster(values),
        is_new_cluster=values["initial-cluster-state"] == "new",
        client_tls=_server_tls(values, "", client),
        peer_tls=_server_tls(values, "peer-", peer),
        peer_client_tls=_peer_client_tls(values),
        client_keepalive=KeepaliveSettings(
            interval, timeout, min_ping_seconds=values["grpc-keepalive-min-time"] or 300.0
        ),
        client_cert_policy=certificates.policy_from_flags(values, ""),
        peer_cert_policy=certificates.policy_from_flags(values, "peer-"),
        heartbeat_seconds=heartbeat / 1000,
        election_ticks=max(2, election // heartbeat),
        catch_up_entries=values["experimental-snapshot-catchup-entries"] or values["snapshot-catchup-entries"],
        compaction_retention=_retention(values),
        progress_notify_seconds=notify,
        # etcd 3.6 has several spellings of this flag.
        initial_corrupt_check=values["experimental-initial-corrupt-check"]
        or bool(values["feature-gates"].get("InitialCorruptCheck")),
        corruption_check_seconds=values["corrupt-check-time"] or values["experimental-corrupt-check-time"],
        signed_tokens=_signed_tokens(values),
        browsers=cors.CorsPolicy(values["cors"], values["host-whitelist"]),
        verbosity=4 if values["log-level"] == "debug" or values["debug"] else 0,
    )


def _parse_address(flag: str, url: str) -> Address:
    try:
        return parse_url(url)
    except ValueError as error:
        raise FlagError(f"--{flag}: {error}") from None


def _listen_addresses(values: FlagValues, flag: str, plaintext: bool) -> tuple[Address, ...]:
    unix_prefix = "unix:///"
    addresses = tuple(
        Address(url[len(unix_prefix) - 1 :], 0, False) if url.startswith(unix_prefix) else _parse_address(flag, url)
        for url in dict.fromkeys(values[flag])  # a repeated flag may name a URL twice, which can be bound only once
    )
    for address in addresses:
        if not address.is_tls and not address.is_loopback and not plaintext:
            raise FlagError(f"--{flag}: {address} is neither TLS nor loopback; use https:// or add --allow-plaintext")
    return addresses


def initial_cluster(values: FlagValues) -> dict[str, tuple[str, ...]]:
    """Peer URLs by member name, from --initial-cluster, checked against related flags. Raises FlagError."""
    name = values["name"]
    own_urls = values["initial-advertise-peer-urls"]
    if not values["initial-cluster"]:
        return {name: own_urls}
    members: dict[str, tuple[str, ...]] = {}
    for pair in filter(None, values["initial-cluster"].split(",")):
        member, equals, url = pair.strip().partition("=")
        if not equals or not member:
            raise FlagError(f"--initial-cluster: {pair!r} is not of the form name=https://host:port")
        address = str(_parse_address("initial-cluster", url))
        if any(address in map(str.lower, urls) for urls in members.values()):
            raise FlagError(f"--initial-cluster: {url} is listed twice")
        members[member] = (*members.get(member, ()), url)
    if name not in members:
        raise FlagError(
            f"--initial-cluster: does not name this member, {name!r}; add {name}={own_urls[0]} or set --name"
        )
    if sorted(members[name]) != sorted(own_urls):
        raise FlagError(
            f"--initial-cluster: gives {name} the address {','.join(members[name])}, but --initial-advertise-peer-urls "
            f"is {','.join(own_urls)}; make them equal"
        )
    return members


def _existing_file(values: FlagValues, flag: str) -> Path:
    path = Path(values[flag])
    if not path.is_file():
        raise FlagError(f"--{flag}: there is no file {path}")
    return path


def _server_tls(values: FlagValues, prefix: str, addresses: Sequence[Address]) -> ServerTls | None:
    options = _tls_options(values)
    if not any(address.is_tls for address in addresses):
        return None
    if not values[f"{prefix}cert-file"] or not values[f"{prefix}key-file"]:
        raise FlagError(f"--{prefix}cert-file and --{prefix}key-file are needed to listen on https://")
    requires_cert = bool(values[f"{prefix}trusted-ca-file"])  # as in etcd, also without --client-cert-auth
    if values[f"{prefix}client-cert-auth"] and not requires_cert:
        raise FlagError(f"--{prefix}client-cert-auth: needs --{prefix}trusted-ca-file to check certificates by")
    return ServerTls(
        certificate_file=_existing_file(values, f"{prefix}cert-file"),
        key_file=_existing_file(values, f"{prefix}key-file"),
        client_ca_file=_existing_file(values, f"{prefix}trusted-ca-file") if requires_cert else None,
        require_client_certificate=requires_cert,
        options=options,
    )


def _signed_tokens(values: FlagValues) -> SigningOptions | None:
    try:
        return parse_token_flag(values["auth-token"])
    except SigningError as error:
        raise FlagError(f"--auth-token: {error}") from None


def _peer_client_tls(values: FlagValues) -> ClientTls | None:
    if not values["peer-trusted-ca-file"]:
        return None
    prefix = "peer-client-" if values["peer-client-cert-file"] else "peer-"
    if bool(values["peer-client-cert-file"]) != bool(values["peer-client-key-file"]):
        raise FlagError("--peer-client-cert-file: goes with --peer-client-key-file; give both")
    has_pair = values[f"{prefix}cert-file"] and values[f"{prefix}key-file"]
    return ClientTls(
        ca_file=_existing_file(values, "peer-trusted-ca-file"),
        certificate_file=_existing_file(values, f"{prefix}cert-file") if has_pair else None,
        key_file=_existing_file(values, f"{prefix}key-file") if has_pair else None,
    )


def _retention(values: FlagValues) -> float:
    text = values["auto-compaction-retention"]
    if text.startswith("-"):
        raise FlagError("--auto-compaction-retention must not be negative")
    try:
        if text.isdecimal():
            return float(int(text) * (3600 if values["auto-compaction-mode"] == "periodic" else 1))
        if values["auto-compaction-mode"] == "periodic":
            return parse_duration(text)
    except ValueError as error:
        raise FlagError(f"--auto-compaction-retention: {error}") from None
    raise FlagError(f"--auto-compaction-retention: {text!r} is not a number of revisions")


def _declare_tls_flags(flags: FlagSet) -> None:
    flags.choice("tls-min-version", "TLS1.2", ("TLS1.2", "TLS1.3"), "minimum TLS version")
    flags.choice("tls-max-version", "", ("", "TLS1.2", "TLS1.3"), "maximum TLS version")
    help_text = "TLS 1.2 cipher suites, by Go's names (default: ECDHE with AES-GCM or ChaCha20)"
    flags.add(Flag("cipher-suites", (), help_text, "strings", parse_suites, repeated=True))


def _tls_options(values: FlagValues) -> TlsOptions:
    """Returns the TLS options of client and peer listeners. Raises FlagError."""
    min_version = values["tls-min-version"]
    max_version = values["tls-max-version"]
    if max_version and max_version < min_version:
        raise FlagError(f"--tls-max-version: min version ({min_version}) is greater than max version ({max_version})")
    if values["cipher-suites"] and min_version == "TLS1.3":
        raise FlagError("--cipher-suites: cipher suites cannot be configured when only TLS1.3 is enabled")
    newest = _TLS_VERSIONS.get(max_version, ssl.TLSVersion.MAXIMUM_SUPPORTED)
    return TlsOptions(_TLS_VERSIONS[min_version], newest, values["cipher-suites"])
