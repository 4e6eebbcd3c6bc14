"""Declares the `--audit-*` flags. Separate from `options.py`, which is imported only if there is an audit policy."""

from component_base.flags import FlagSet

MODES = ("batch", "blocking", "blocking-strict")
MAX_EVENT_BYTES, MAX_BATCH_BYTES = 100 * 1024, 10 * 1024 * 1024


def add_flags(flags: FlagSet) -> None:
    flags.string("audit-policy-file", "", "path to the audit policy; if unset, auditing is disabled")
    flags.string("audit-log-path", "", "path to the audit log; - means standard output")
    flags.integer("audit-log-maxage", 366, "maximum days to retain old audit logs; 0 means no limit", minimum=0)
    flags.integer("audit-log-maxbackup", 100, "maximum number of old audit logs; 0 means no limit", minimum=0)
    flags.integer("audit-log-maxsize", 100, "size in megabytes at which the log rotates; 0 means no limit", minimum=0)
    flags.boolean("audit-log-compress", False, "compress rotated audit logs with gzip")
    flags.choice("audit-log-format", "json", ("legacy", "json"), "format of audit events")
    _backend(flags, "log", "blocking", (10000, 1, 0, False, 0, 0))
    flags.string("audit-webhook-config-file", "", "kubeconfig of the audit webhook")
    flags.duration("audit-webhook-initial-backoff", 10, "time to wait before retrying the first failed request")
    _backend(flags, "webhook", "batch", (10000, 400, 30, True, 10, 15))


def _backend(flags: FlagSet, name: str, mode: str, batch_defaults: tuple[int, int, float, bool, float, int]) -> None:
    """Adds the mode, batching and truncation flags of the audit backend `name`."""
    buffer_size, max_size, max_wait, throttled, qps, burst = batch_defaults
    modes, note = (MODES, "") if name == "log" else (("batch",), "; only batch is supported")
    flags.choice(f"audit-{name}-mode", mode, modes, f"whether requests block until their event is written{note}")
    flags.string(f"audit-{name}-version", "audit.k8s.io/v1", "API version of audit events")
    flags.integer(f"audit-{name}-batch-buffer-size", buffer_size, "maximum events buffered in batch mode", minimum=1)
    flags.integer(f"audit-{name}-batch-max-size", max_size, "maximum events per batch", minimum=1)
    flags.duration(f"audit-{name}-batch-max-wait", max_wait, "time to wait before sending a partial batch")
    flags.boolean(f"audit-{name}-batch-throttle-enable", throttled, "enable rate limiting of batches")
    flags.number(f"audit-{name}-batch-throttle-qps", qps, "maximum average number of batches per second")
    flags.integer(f"audit-{name}-batch-throttle-burst", burst, "maximum burst of batches", minimum=0)
    flags.boolean(f"audit-{name}-truncate-enabled", False, "drop request and response bodies from oversized events")
    flags.integer(f"audit-{name}-truncate-max-event-size", MAX_EVENT_BYTES, "maximum event size in bytes", minimum=1)
    flags.integer(f"audit-{name}-truncate-max-batch-size", MAX_BATCH_BYTES, "maximum batch size in bytes", minimum=1)
