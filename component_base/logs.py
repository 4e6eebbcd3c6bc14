"""Logging of a service: one line per event on stderr, as text or JSON. Never log secrets."""

import json
import logging
import sys
import time

_STANDARD_RECORD_FIELDS = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}


def _timestamp(record: logging.LogRecord) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created)) + f".{int(record.msecs):03d}Z"


def escape_control_chars(text: str) -> str:
    """Escapes control characters, so that quoted user input cannot look like a log line of its own."""
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in text)


class TextFormatter(logging.Formatter):
    """Formats log records as text: `2026-01-02T03:04:05.678Z INFO etcd_raft.member.node message key=value`.

    Traceback lines follow, indented.
    """

    def format(self, record: logging.LogRecord) -> str:
        extra = "".join(f" {k}={v}" for k, v in vars(record).items() if k not in _STANDARD_RECORD_FIELDS)
        text = escape_control_chars(f"{record.getMessage()}{extra}")
        lines = [f"{_timestamp(record)} {record.levelname:<7} {record.name} {text}"]
        if record.exc_info:
            lines += [
                f"    {escape_control_chars(line)}" for line in self.formatException(record.exc_info).splitlines()
            ]
        return "\n".join(lines)


class JsonFormatter(logging.Formatter):
    """Formats each log record as one line of JSON."""

    def format(self, record: logging.LogRecord) -> str:
        entry = {"ts": _timestamp(record), "level": record.levelname.lower(), "logger": record.name}
        entry["msg"] = record.getMessage()
        entry.update({k: str(v) for k, v in vars(record).items() if k not in _STANDARD_RECORD_FIELDS})
        if record.exc_info:
            entry["exception"] = self.formatException(record.exc_info)
        return json.dumps(entry)


def setup(component: str, verbosity: int = 0, logging_format: str = "text") -> None:
    """Configures logging. `verbosity` is like klog's --v: 0-3 logs INFO, 4 and up DEBUG. Libraries log
    only warnings.
    """
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(JsonFormatter() if logging_format == "json" else TextFormatter())
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(logging.DEBUG if verbosity >= 4 else logging.INFO)
    for noisy in ("httpx", "httpcore", "asyncio", "grpc", "uvicorn", "hpack", "websockets"):
        logging.getLogger(noisy).setLevel(logging.WARNING)
    logging.captureWarnings(True)
    logging.getLogger(component).debug("logging set up")
