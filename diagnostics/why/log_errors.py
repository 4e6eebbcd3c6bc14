"""Finds the lines of a log that carry an error. The last line rarely does: it is a stack frame or a version."""

import json
import re
from collections.abc import Sequence
from functools import lru_cache

from diagnostics.why.text import printable

MAX_LINE_LENGTH = 400
EXCERPT_LINES = 6
#: An error this many lines before the last one, not counting stack frames, belongs to an earlier incident.
_INCIDENT_LINES = 12
#: Stack frames, quoted source code, and closing remarks of runtimes and process managers.
_NOISE = re.compile(
    r"""^\s+(at\ |from\ |File\ "|\.\.\.\ \d+|\d+:\ |/\S+:\d+|thrown\ in|(errno|code|syscall|address|port|path):)
    |^\s*(throw\ |raise\ |triggerUncaught|[\^~*={}\[\]-]+,?$|\#\d+\ |---\ End\ of)
    |^(Traceback\ \(|During\ handling|The\ above\ exception|Node\.js\ v|node:\S+$|goroutine\ \d|exit\ status\ \d
      |Stack\ trace:|stack\ backtrace|note:\ run\ with|Emitted\ 'error'|created\ by\ |\[signal\ |[\w./*()]+\(.*\)$)
    |npm\ (ERR!|error)(\ (code|errno|syscall|path|A\ complete|command|This\ is|Failed\ at|Exit\ status|\ )|$)
    |Background\ on\ this\ error|Worker\ failed\ to\ boot|Worker\ \(pid:\d+\)\ exited|Shutting\ down:\ Master
    |\]\ Aborting$|Command\ failed\ with\ exit\ code|APPLICATION\ FAILED\ TO\ START|Program\ will\ exit
    |Could\ not\ create\ the\ Java|Error\ starting\ ApplicationContext|Unable\ to\ open\ logs|app\ crashed\ -
    |"(GET|POST|PUT|HEAD|DELETE)\ \S+\ HTTP/[\d.]+"\ \d{3}""",
    re.VERBOSE,
)
_LOW_LEVEL = re.compile(r"(?i)^.{0,60}?(?<![\w/.-])(info|debug|notice|note|warn|warning)(?![\w/.-])|^[IW]\d{4} ")
_SEVERE = re.compile(
    r"(?i:\b(fatal|panic|panicked|emerg|crit|critical|severe|error|err)\b)|\w(Error|Exception)\b|^[EF]\d{4} "
)
_SPECIFIC = re.compile(
    r"(?i)refused|denied|not permitted|no such |not found|read-only file|(address|already) in use|timed out"
    r"|timeout\b(?![=:]| is| of| set| \d)"
    r"|unreachable|no route to|bad address|NXDOMAIN|(not|n't|to) (resolve|find)|not known|name resolution|forbidden"
    r"|unauthorized|no space left|out ?of ?memory|is required|not (set|specified|defined)|must be|\bmissing\b"
    r"|format error|(is|not) a directory|authentication failed|unknown (flag|option|directive)|unrecognized"
    r"|syntax ?error|segmentation fault|not empty|not exist|UnknownHost|illegal option|unbound variable|^Killed"
    r"|(?-i:\bE(NOTFOUND|ACCES|NOENT|ADDRINUSE|AI_AGAIN|ROFS)\b)"
)
_VAGUE = re.compile(
    r"(?i)\b(fail(ed|ure|s)?|cannot|can't|could not|couldn't|unable|invalid|unexpected|bad|wrong|not allowed)\b"
)
_NO_ERRORS = re.compile(
    r"(?i)\b(0|no|without) (errors?|failed|failures?)|(err(ors?)?|failed)[=:] ?(0|null|<nil>)(?!\.)"
)
#: These lines announce an error that the next line describes.
_HEADING = re.compile(r"panicked at \S+:$|^Description:$|^Caused by:$|initialization of VM$|^>>> ")
_PROGRESS = re.compile(r"(?i)\b(connected|started|listening on|loaded)\b")
_FALLBACK = re.compile(r"(?i)using (the )?(default|built-in)|falling back|\b(skipping|ignoring|ignored|continuing)\b")
_JSON_FIELDS = ("level", "severity", "s", "msg", "message", "error", "err", "exception", "reason", "attr")


def split_lines(log: str) -> list[str]:
    """Returns a log's non-empty lines in printable form. JSON records become "level: message: error"."""
    lines: list[str] = []
    for raw in log.split("\n"):
        line = printable(_flatten(raw), MAX_LINE_LENGTH)
        if line and lines and _HEADING.search(lines[-1]):
            lines[-1] = f"{lines[-1].removeprefix('>>> ')} {line.strip()}"
        elif line:
            lines.append(line)
    return lines


def _flatten(line: str) -> str:
    if not line.startswith('{"'):
        return line
    try:
        record = json.loads(line)
    except (ValueError, RecursionError):
        return line
    if not record.keys() & {"msg", "message"}:
        return line
    values = [
        field.get("message", field) if isinstance(field, dict) else field for field in map(record.get, _JSON_FIELDS)
    ]
    details = [f"{key}={record[key]}" for key in ("host", "addr", "address", "url", "path", "file") if key in record]
    return ": ".join(str(value) for value in (*values, *details) if value)


@lru_cache(maxsize=4096)
def weight(line: str) -> int:
    """Rates how surely a line reports an error: 0 not at all, 1 for a warning, up to 4."""
    if _FALLBACK.search(line):
        return 0
    line = _NO_ERRORS.sub("", line)
    severe = _SEVERE.search(line)
    is_specific = bool(_SPECIFIC.search(line))
    low_level = _LOW_LEVEL.search(line)
    if "system:serviceaccount:" in line and " cannot " in line:  # client-go logs this as a warning
        return 4
    if low_level and not (severe and severe.start() < low_level.end()):
        return int(is_specific)
    if is_specific or line.startswith(("Caused by", "Description:", "panic:")):
        return 4
    return 3 if severe else 2 * bool(_VAGUE.search(line))


def messages(lines: Sequence[str]) -> list[str]:
    """Drops stack frames, the source lines that Python and Node.js quote, and other noise."""
    return [
        line.strip()
        for before, line in zip(("", *lines), lines, strict=False)
        if not _NOISE.search(line) and not (before.startswith('  File "') and line.startswith("    "))
    ]


def error_lines(lines: Sequence[str]) -> list[str]:
    """Returns the error messages of the log's last incident, the most informative first."""
    candidates = messages(lines)
    last = max((index for index, line in enumerate(candidates) if weight(line) > 1), default=len(candidates) - 1)
    incident = candidates[max(0, last - _INCIDENT_LINES) : last + 1]
    # The application survived whatever it logged before it reported progress.
    for index in reversed(range(len(incident) - 1)):
        if _FALLBACK.search(incident[index]) or (not weight(incident[index]) and _PROGRESS.search(incident[index])):
            incident = incident[index + 1 :]
            break
    ranked = sorted(dict.fromkeys(filter(weight, reversed(incident))), key=weight, reverse=True)
    return [line for line in ranked if weight(line) > 1] or ranked


def excerpt(lines: Sequence[str]) -> list[str]:
    """Returns the lines to show, in their order: the errors and the end of the log."""
    candidates = messages(lines) or list(lines)
    chosen = {*error_lines(lines)[: EXCERPT_LINES - 2], *candidates[-2:]}
    return list(dict.fromkeys(line for line in reversed(candidates) if line in chosen))[::-1]


def quote(line: str) -> str:
    """Shortens a log line for use in a sentence."""
    line = re.sub(r"^\[?\d{4}[-/]\d\d[-/]\d\d[T ][\d:.,]+(Z| UTC| ?[+-][\d:]+)?\]?\s*", "", line.strip())
    line = re.sub(r", client: \S+, server: \S*(?=,)", "", line)  # nginx
    return f'"{line}"' if len(line) <= 220 else f'"{line[:120]}…{line[-100:]}"'
