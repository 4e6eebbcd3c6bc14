"""Splits text into tokens, and reads the values of literals."""

import re
from typing import NamedTuple

from apimachinery.cel.errors import CelCompileError, CompileIssue

MAX_EXPRESSION_LENGTH = 100_000
END = "<EOF>"

_TOKEN = re.compile(
    r"""
    (?P<space>[\t \r\n\f]+|//[^\n]*)
  | (?P<text>(?:[bB][rR]?|[rR])?(?:\"\"\"|'''|\"|'))
  | (?P<float>\d+\.\d+(?:[eE][+-]?\d+)?|\d+[eE][+-]?\d+|\.\d+(?:[eE][+-]?\d+)?)
  | (?P<uint>(?:0x[0-9a-fA-F]+|\d+)[uU])
  | (?P<int>0x[0-9a-fA-F]+|\d+)
  | (?P<name>[_a-zA-Z][_a-zA-Z0-9]*)
  | (?P<quoted>`[a-zA-Z0-9_.\-/ ]+`)
  | (?P<mark>==|!=|<=|>=|&&|\|\||[-+*/%!?:.,<>()\[\]{}])
    """,
    re.VERBOSE,
)
# Patterns for the text before the closing quote; none of them can backtrack.
_BODIES = {
    ('"', False): re.compile(r'(?:[^\\"\r\n]|\\.)*', re.DOTALL),
    ("'", False): re.compile(r"(?:[^\\'\r\n]|\\.)*", re.DOTALL),
    ('"', True): re.compile(r'[^"\r\n]*'),
    ("'", True): re.compile(r"[^'\r\n]*"),
    ('"""', False): re.compile(r'(?:[^\\"]|\\.|"(?!""))*', re.DOTALL),
    ("'''", False): re.compile(r"(?:[^\\']|\\.|'(?!''))*", re.DOTALL),
    ('"""', True): re.compile(r'(?:[^"]|"(?!""))*', re.DOTALL),
    ("'''", True): re.compile(r"(?:[^']|'(?!''))*", re.DOTALL),
}
_ESCAPE = re.compile(
    r"\\(?:(?P<plain>[abfnrtv\\'\"`?])|[xX](?P<byte>[0-9a-fA-F]{2})|u(?P<short>[0-9a-fA-F]{4})"
    r"|U(?P<long>[0-9a-fA-F]{8})|(?P<octal>[0-3][0-7]{2})|(?P<wrong>.|$))",
    re.DOTALL,
)
_SIMPLE_ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}


class Token(NamedTuple):
    """A lexical token. `kind` is float, int, uint, string, bytes, name, quoted, mark (punctuation) or end."""

    kind: str
    text: str
    offset: int


def issue_at(text: str, offset: int, message: str) -> CompileIssue:
    """Returns a compile issue located at character `offset` of the CEL source `text`; a negative offset means no
    position.
    """
    if offset < 0:
        return CompileIssue(-1, -1, message)
    line_index = text.count("\n", 0, offset)
    return CompileIssue(line_index + 1, offset - (text.rfind("\n", 0, offset) + 1), message)


def compile_error(text: str, offset: int, message: str) -> CelCompileError:
    return CelCompileError(text, [issue_at(text, offset, message)])


def tokenize(text: str) -> list[Token]:
    """Tokenizes an expression; the last token marks the end of input. Raises CelCompileError."""
    if len(text) > MAX_EXPRESSION_LENGTH:
        raise compile_error(
            text, -1, f"expression code point size exceeds limit: size: {len(text)}, limit {MAX_EXPRESSION_LENGTH}"
        )
    result = []
    offset = 0
    while offset < len(text):
        match = _TOKEN.match(text, offset)
        if match is None:
            raise compile_error(text, offset, f"Syntax error: token recognition error at: '{text[offset]}'")
        kind = match.lastgroup or ""
        end = match.end()
        if kind == "text":
            opening = match[0]
            prefix = opening.rstrip("\"'").lower()
            quote = opening[len(prefix) :]
            body = _BODIES[quote, "r" in prefix].match(text, offset + len(opening))
            assert body is not None
            if not text.startswith(quote, body.end()):
                rest = text[offset : body.end() + 1]
                raise compile_error(text, offset, f"Syntax error: token recognition error at: '{rest}'")
            end = body.end() + len(quote)
            kind = "bytes" if match[0][0] in "bB" else "string"
        if kind != "space":
            result.append(Token(kind, text[offset:end], offset))
        offset = end
    result.append(Token("end", END, len(text)))
    return result


def string_value(token: Token) -> str:
    """The value of a string literal. Raises ValueError for invalid escapes."""
    prefix, body = _split_literal(token.text)
    return body if "r" in prefix else _ESCAPE.sub(_unescape_char, body)


def bytes_value(token: Token) -> bytes:
    prefix, body = _split_literal(token.text)
    if "r" in prefix:
        return body.encode()
    result = b""
    offset = 0
    for match in _ESCAPE.finditer(body):
        result += body[offset : match.start()].encode() + _unescape_byte(match)
        offset = match.end()
    return result + body[offset:].encode()


def _split_literal(text: str) -> tuple[str, str]:
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    quoted = text.lstrip("bBrR")
    size = 3 if quoted[:3] in {'"""', "'''"} and len(quoted) >= 6 else 1
    return text.removesuffix(quoted).lower(), quoted[size:-size]


def _unescape_char(match: re.Match[str]) -> str:
    if match["plain"]:
        return _SIMPLE_ESCAPES.get(match["plain"], match["plain"])
    if match["octal"]:
        return chr(int(match["octal"], 8))
    digits = match["byte"] or match["short"] or match["long"]
    if not digits:
        raise ValueError("unable to unescape string")
    code = int(digits, 16)
    if code > 0x10FFFF or 0xD800 <= code < 0xE000:
        raise ValueError("invalid unicode code point")
    return chr(code)


def _unescape_byte(match: re.Match[str]) -> bytes:
    if match["short"] or match["long"]:
        raise ValueError("unable to unescape string")
    return bytes([ord(_unescape_char(match))])
