"""Parses what restic 0.14 to 0.18 print about errors and damage, and writes its path patterns. Pure."""

import re
from contextlib import suppress
from dataclasses import dataclass

import orjson

from component_base.logs import escape_control_chars

_ID = "[0-9a-f]{64}"


@dataclass(frozen=True)
class Damage:
    """The result of `restic check`."""

    #: The IDs of pack files and snapshot files with wrong contents.
    packs: frozenset[str] = frozenset()
    snapshots: frozenset[str] = frozenset()
    #: An error that needs a repair, since new backups would refer to the damaged data too.
    error: str = ""
    #: Whether snapshots refer to data that the index does not have. A new backup uploads such data again.
    has_missing_data: bool = False
    missing_blobs: frozenset[str] = frozenset()


def parse_check(errors: str) -> Damage:
    """Parses the standard error of a `restic check` that has found errors."""
    missing = re.compile(r"not found in (index|repository)$|size could not be found$")
    harmless = re.compile(r"not referenced in any index$|contained in several indexes")
    lines = [line for line in errors.splitlines() if re.match(r"[Pp]ack |error: |  \S", line)]
    has_missing_data = any(map(missing.search, lines))
    others = [line.strip() for line in lines if not (missing.search(line) or harmless.search(line))]
    packs = re.findall(
        rf"(?m)^pack ({_ID}) contains|^Pack ID does not match, want ({_ID})|^restic repair packs (.*)", errors
    )
    return Damage(
        packs=frozenset(re.findall(_ID, " ".join(map("".join, packs)))),
        snapshots=frozenset(re.findall(r"(?m)^error: .*<snapshot/([0-9a-f]{10})>\)?: invalid data", errors)),
        error=escape_control_chars(others[0][:300]) if others else "" if has_missing_data else last_lines(errors),
        has_missing_data=has_missing_data,
        missing_blobs=frozenset(re.findall(rf"(?m)blob ({_ID}) not found in index$", errors)),
    )


def failed_paths(errors: str) -> dict[str, str]:
    """Returns the first error of each path that `restic restore` has skipped."""
    failed: dict[str, str] = {}
    for line in map(_as_text, errors.splitlines()):
        if found := re.fullmatch(r"(?:ignoring error for )?(/.*?): (.*)", line, re.DOTALL):
            failed.setdefault(found[1], found[2])
    return failed


def progress(output: bytes) -> str:
    """Returns the last percentage in restic's standard output, or "running"."""
    for fraction, percent in re.findall(rb'"percent_done":([-\d.e]+),|\] +(\d+\.\d+)%', output)[-1:]:
        return f"{float(fraction) if fraction else float(percent) / 100:.0%}"
    return "running"


def last_lines(errors: str) -> str:
    """Returns the end of restic's standard error as one line of text."""
    return escape_control_chars(" ".join(map(_as_text, errors.strip().splitlines()[-4:]))[-1000:])


def _as_text(line: str) -> str:
    with suppress(ValueError, LookupError, TypeError, AttributeError):
        message = orjson.loads(line)
        if "item" in message:
            return f"{message['item']}: {message['error'].get('message') or 'cannot be read'}"
        return " ".join(message["message"].partition("\ngithub.com/")[0].split())  # without the stack trace
    return line


def listed_name(path: str) -> str:
    """Returns a path as it appears in restic's JSON, which replaces each byte that is not UTF-8."""
    return path if path.isascii() else re.sub("[\udc80-\udcff]", "\ufffd", path)


def pattern_for(path: str) -> str:
    """Returns a pattern that matches a path, and at most others that differ only in unusual characters."""
    return re.sub(r"[^\w/.-]", "?", path)
