"""etcd's flags that have no effect here, and those that cannot be supported.

A flag without effect is accepted with any value: its feature is always on, or concerns parts that this store does not
have. An unsupported flag is accepted only with a value that turns it off; otherwise the member refuses to start,
because the user relies on it.
"""

from functools import partial

from component_base.flags import FlagError, FlagSet, FlagValues

_ALWAYS_ON = ("strict-reconfig-check", "initial-election-tick-advance", "experimental-compact-hash-check-enabled")
#: In each line the type of the flags, then their names.
_WITHOUT_EFFECT = """\
boolean discovery-insecure-skip-tls-verify discovery-insecure-transport enable-pprof
boolean experimental-enable-lease-checkpoint experimental-enable-lease-checkpoint-persist experimental-memory-mlock
boolean experimental-peer-skip-client-san-verification experimental-set-member-localaddr
boolean experimental-txn-mode-write-with-shared-buffer experimental-stop-grpc-service-on-defrag memory-mlock
boolean peer-skip-client-san-verification socket-reuse-address socket-reuse-port
integer backend-batch-limit bcrypt-cost bootstrap-defrag-threshold-megabytes compaction-batch-limit
integer distributed-tracing-sampling-rate experimental-bootstrap-defrag-threshold-megabytes
integer experimental-compaction-batch-limit experimental-distributed-tracing-sampling-rate max-concurrent-streams
integer max-snapshots max-wals proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval
integer proxy-write-timeout self-signed-cert-validity
duration backend-batch-interval compact-hash-check-time compaction-sleep-interval discovery-dial-timeout
duration discovery-keepalive-time discovery-keepalive-timeout discovery-request-timeout downgrade-check-time
duration experimental-compact-hash-check-time experimental-compaction-sleep-interval experimental-downgrade-check-time
duration experimental-wait-cluster-ready-timeout experimental-warning-apply-duration
duration experimental-warning-unary-request-duration raft-read-timeout raft-write-timeout warning-apply-duration
duration warning-unary-request-duration
string backend-bbolt-freelist-type client-cert-file client-key-file discovery-cacert discovery-cert discovery-fallback
string discovery-key discovery-password discovery-proxy discovery-srv-name discovery-user distributed-tracing-address
string distributed-tracing-instance-id distributed-tracing-service-name experimental-backend-bbolt-freelist-type
string experimental-distributed-tracing-address experimental-distributed-tracing-instance-id
string experimental-distributed-tracing-service-name log-package-levels log-rotation-config-json v2-deprecation
"""
#: The features of etcd 3.6 for --feature-gates. InitialCorruptCheck has an effect; the others are always on or not
#: needed.
FEATURES = frozenset({
    "AllAlpha", "AllBeta", "CompactHashCheck", "FastLeaseKeepAlive", "InitialCorruptCheck", "LeaseCheckpoint",
    "LeaseCheckpointPersist", "PriorityRequest", "SetMemberLocalAddr", "StopGRPCServiceOnDefrag",
    "TxnModeWriteWithSharedBuffer",
})  # fmt: skip
#: Switches for missing features, and what to do instead.
_UNSUPPORTED_BOOLEANS = {
    "auto-tls": "make certificates and name them with --cert-file and --key-file",
    "peer-auto-tls": "make certificates and name them with --peer-cert-file and --peer-key-file",
    "enable-v2": "the v2 API is not served; use the v3 API",
    "enable-log-rotation": "lines go to stderr; let the service manager rotate them",
    "enable-distributed-tracing": "traces are not exported",
    "experimental-enable-distributed-tracing": "traces are not exported",
}
_UNSUPPORTED_STRINGS = {
    "config-file": "give flags, or variables such as ETCD_NAME",
    "discovery": "list the members in --initial-cluster",
    "discovery-token": "list the members in --initial-cluster",
    "discovery-endpoints": "list the members in --initial-cluster",
    "discovery-srv": "list the members in --initial-cluster",
    "experimental-enable-v2v3": "the v2 API is not served; use the v3 API",
}


def add_flags(flags: FlagSet) -> None:
    for name in _ALWAYS_ON:
        flags.boolean(name, True, "always on")
    declare_as = {
        "boolean": partial(flags.boolean, default=False),
        "integer": partial(flags.integer, default=0),
        "duration": partial(flags.duration, default=0.0),
        "string": partial(flags.string, default=""),
    }
    for line in _WITHOUT_EFFECT.splitlines():
        kind, *names = line.split()
        for name in names:
            declare_as[kind](name, help="accepted, without effect")
    for name, alternative in _UNSUPPORTED_BOOLEANS.items():
        flags.boolean(name, False, f"not available: {alternative}")
    for name, alternative in _UNSUPPORTED_STRINGS.items():
        flags.string(name, "", f"not available: {alternative}")
    flags.duration("experimental-watch-progress-notify-interval", 0.0, "older name of --watch-progress-notify-interval")
    flags.boolean("debug", False, "older name of --log-level=debug")
    help_text = "etcd's features; only InitialCorruptCheck makes a difference"
    flags.bool_map("feature-gates", help_text, known_gates=lambda: dict.fromkeys(FEATURES))
    for prefix in ("", "experimental-"):
        flags.integer(f"{prefix}max-learners", 1, "only 1", 1)
    flags.choice("proxy", "off", ("off", "readonly", "on"), "only `off`")
    flags.choice("logger", "zap", ("zap",), "accepted")
    flags.strings("log-outputs", ["stderr"], "accepted; lines go to stderr")


def reject_unsupported_flags(values: FlagValues) -> None:
    """Raises FlagError for a flag that is not supported."""
    if values["proxy"] != "off":
        raise FlagError("--proxy: the v2 proxy is not supported; give clients all members as endpoints")
    if values["max-learners"] > 1 or values["experimental-max-learners"] > 1:
        raise FlagError("--max-learners: a cluster has one learner at a time; promote it before you add the next")
    for name, alternative in {**_UNSUPPORTED_BOOLEANS, **_UNSUPPORTED_STRINGS}.items():
        if values[name]:
            raise FlagError(f"--{name}: not supported; {alternative}")
