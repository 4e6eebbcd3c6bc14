"""Removes secrets from free text, such as logs and error messages.

Patterns cannot recognize an arbitrary password, and a broken cluster cannot list its Secrets. So only known words are
kept: those in skiff's source code, and the names of objects. Patterns and known values then cover secrets that consist
of ordinary words.
"""

import hmac
import os
import re
from collections.abc import Iterable
from itertools import islice
from typing import Any

from component_base.masking import mask_values

REDACTED = "<redacted>"
#: Shorter values would match ordinary text. Longer ones are matched line by line, or by their unknown words.
MIN_VALUE_LENGTH, MAX_VALUE_LENGTH = 6, 300
MAX_VALUES = 5000
WORD = re.compile(r"[a-z0-9]+")
_TOKEN = re.compile(r"""[^\s/:=,;.()\[\]{}<>"'`\\@|?&]+""")
#: Small numbers with units, groups of IPv6 and MAC addresses, parts of timestamps, and punctuation.
_HARMLESS = re.compile(r"\d{1,7}(%|[mµn]?s|[hd]|[kmg]i?b?)?|[0-9a-f]{1,4}|0x[0-9a-f]{1,8}|\d\dt\d\d|\d{1,9}z|\W*")
#: Annotations hold many of these, and logs need them.
_ADDRESS_OR_TIME = re.compile(r"(https://)?\d+(\.\d+){3}([/:]\d+)?|\d{4}-\d\d-\d\d(T[\d:.]+Z)?")
#: Group 1 is kept, and the rest of the match is removed.
_PATTERNS = [
    re.compile(pattern)
    for pattern in (
        r"(?s)(-----BEGIN )[A-Z ]{0,20}PRIVATE KEY.*?(?:-----END |\Z)",
        r"(://)\S{1,500}(?=@)",
        r"""(://[^\s?"]{1,500}\?)[^\s"]+""",
        r"(?i)(\b(?:bearer|basic) )\S+",
        r"""(?i)((?:password|passwd|passphrase|secret|token|key)(?:=|\\?["']: ?))(?:"[^"\n]*"|'[^'\n]*'|\S+)""",
        r"(?i)(password: )\S+",
        r"()\b[a-z0-9]{6}\.[a-z0-9]{16}\b",  # a bootstrap token
        # What follows is a container's command or output.
        r"(?i)(probe (?:failed|errored|warning)|\b(?:poststart|prestop|lifecycle) ?hook(?!/)|\bexec: |with command ).+",
    )
]


class Redactor:
    def __init__(self, words: Iterable[str], names: Iterable[str], values: Iterable[str]) -> None:
        """`words` (lower case) and `names` may appear in the output; `values` must not, unless they are names."""
        public = set(names)
        self._words = {*words, *WORD.findall(" ".join(public).lower()), "redacted"}
        self._salt = os.urandom(16)
        self._replacements: dict[str, str] = {}
        private = (
            value
            for value in dict.fromkeys(values)
            if not public.issuperset(value.split("/")) and self._would_survive(value)
        )
        self._values = list(islice(private, MAX_VALUES))
        #: False if there are too many values to search for. The first ones are removed.
        self.is_complete = next(private, None) is None

    def _is_known(self, token: str) -> bool:
        return all(part in self._words or _HARMLESS.fullmatch(part) for part in re.split("[-_+]", token.lower()))

    def _would_survive(self, value: str) -> bool:
        if not MIN_VALUE_LENGTH <= len(value) <= MAX_VALUE_LENGTH or _ADDRESS_OR_TIME.fullmatch(value):
            return False
        return any(map(self._is_known, _TOKEN.findall(value)))

    def _replace(self, match: re.Match[str]) -> str:
        token = match[0]
        if token not in self._replacements:
            # Equal tokens get equal placeholders, so that a container ID can be followed through the logs.
            digest = hmac.digest(self._salt, token.encode(errors="replace"), "sha256").hex()[:6]
            self._replacements[token] = token if self._is_known(token) else f"<{digest}>"
        return self._replacements[token]

    def text(self, text: str) -> str:
        # Patterns come first: a known value such as "password" could hide what they look for.
        for pattern in _PATTERNS:
            text = pattern.sub(rf"\1{REDACTED}", text)
        return _TOKEN.sub(self._replace, mask_values(text, self._values, REDACTED))

    def document(self, value: Any, fields: tuple[str, ...] = ()) -> Any:
        """Redacts the strings of a JSON document: all of them, or those below the keys in `fields`."""
        if isinstance(value, dict):
            return {key: self.document(item, () if key in fields else fields) for key, item in value.items()}
        if isinstance(value, list | tuple):
            return [self.document(item, fields) for item in value]
        return self.text(value) if isinstance(value, str) and not fields else value
