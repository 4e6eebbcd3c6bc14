"""Each log entry is one line, whatever text it contains."""

import logging
import sys

from component_base.logs import TextFormatter


def test_log_injection_is_escaped() -> None:
    forged = "x\n2026-01-01T00:00:00.000Z INFO    apiserver all is well \x1b[2J"
    try:
        raise ValueError(forged)
    except ValueError:
        record = logging.LogRecord("a", logging.ERROR, "", 1, "GET %s failed", (forged,), sys.exc_info())
    record.path = forged
    lines = TextFormatter().format(record).split("\n")
    assert lines[0].endswith("path=x\\n2026-01-01T00:00:00.000Z INFO    apiserver all is well \\x1b[2J")
    assert all(line.startswith("    ") for line in lines[1:])
    assert "\x1b" not in "".join(lines)


def test_ordinary_text_is_not_escaped() -> None:
    record = logging.LogRecord("a", logging.INFO, "", 1, "grüße an %s", ("日本",), None)
    assert TextFormatter().format(record).endswith(" INFO    a grüße an 日本")
