r"""Translates patterns from the syntax of Go's regexp to RE2's.

They differ in Unicode classes such as `\p{Letter}`, in group names, and in `\C`, which Go does not have.
"""

import re
from collections.abc import Iterator
from functools import lru_cache

from apimachinery.cel.errors import CelError

_CLASS = r"(?P<sign>\\[pP])(?:\{(?P<name>[^}]*)(?P<end>\}|$)|(?P<letter>[^{]))"
#: Tokens outside of brackets: quoted text, a class, another escape, a named group, or an opening bracket.
#: Go reads a lookbehind as the start of a group name.
_OUTSIDE = re.compile(
    rf"\\Q.*?(?:\\E|$)|{_CLASS}|\\.|(?P<group>\(\?P?<(?P<label>[^>]*)(?:>|$))|(?P<bracket>\[\^?\]?)", re.DOTALL
)
#: Within brackets, `[:alpha:]` is one more class.
_INSIDE = re.compile(rf"{_CLASS}|\\.|\[:\^?\w+:\]|(?P<bracket>\])", re.DOTALL)
#: Unicode's general categories with their long names.
_CATEGORIES = {
    "Cc": "Control cntrl",
    "Cf": "Format",
    "Co": "Private_Use",
    "Cs": "Surrogate",
    "L": "Letter",
    "Ll": "Lowercase_Letter",
    "Lm": "Modifier_Letter",
    "Lo": "Other_Letter",
    "Lt": "Titlecase_Letter",
    "Lu": "Uppercase_Letter",
    "M": "Mark Combining_Mark",
    "Mc": "Spacing_Mark",
    "Me": "Enclosing_Mark",
    "Mn": "Nonspacing_Mark",
    "N": "Number",
    "Nd": "Decimal_Number digit",
    "Nl": "Letter_Number",
    "No": "Other_Number",
    "P": "Punctuation punct",
    "Pc": "Connector_Punctuation",
    "Pd": "Dash_Punctuation",
    "Pe": "Close_Punctuation",
    "Pf": "Final_Punctuation",
    "Pi": "Initial_Punctuation",
    "Po": "Other_Punctuation",
    "Ps": "Open_Punctuation",
    "S": "Symbol",
    "Sc": "Currency_Symbol",
    "Sk": "Modifier_Symbol",
    "Sm": "Math_Symbol",
    "So": "Other_Symbol",
    "Z": "Separator",
    "Zl": "Line_Separator",
    "Zp": "Paragraph_Separator",
    "Zs": "Space_Separator",
    "Any": "",
}
#: Scripts whose names have several words are missing: Go 1.25 and later reject them.
_SCRIPTS = """
    Adlam Ahom Arabic Armenian Avestan Balinese Bamum Batak Bengali Bhaiksuki Bopomofo Brahmi Braille Buginese Buhid
    Carian Chakma Cham Cherokee Chorasmian Common Coptic Cuneiform Cypriot Cyrillic Deseret Devanagari Dogra Duployan
    Elbasan Elymaic Ethiopic Georgian Glagolitic Gothic Grantha Greek Gujarati Gurmukhi Han Hangul Hanunoo Hatran Hebrew
    Hiragana Inherited Javanese Kaithi Kannada Katakana Kawi Kharoshthi Khmer Khojki Khudawadi Lao Latin Lepcha Limbu
    Lisu Lycian Lydian Mahajani Makasar Malayalam Mandaic Manichaean Marchen Medefaidrin Miao Modi Mongolian Mro Multani
    Myanmar Nabataean Nandinagari Newa Nko Nushu Ogham Oriya Osage Osmanya Palmyrene Phoenician Rejang Runic Samaritan
    Saurashtra Sharada Shavian Siddham Sinhala Sogdian Soyombo Sundanese Syriac Tagalog Tagbanwa Takri Tamil Tangsa
    Tangut Telugu Thaana Thai Tibetan Tifinagh Tirhuta Toto Ugaritic Vai Vithkuqi Wancho Yezidi Yi
"""
_ASSIGNED = r"\pL\pM\pN\pP\pS\pZ\p{Cc}\p{Cf}\p{Co}"
#: Classes that RE2 lacks or, for C, takes for a smaller one, as bracket expressions.
_MISSING = {
    "ascii": r"[\x00-\x7F]",
    "lc": r"[\p{Lu}\p{Ll}\p{Lt}]",
    "casedletter": r"[\p{Lu}\p{Ll}\p{Lt}]",
    "assigned": f"[{_ASSIGNED}]",
    "cn": f"[^{_ASSIGNED}]",
    "unassigned": f"[^{_ASSIGNED}]",
    "c": r"[^\pL\pM\pN\pP\pS\pZ]",
    "other": r"[^\pL\pM\pN\pP\pS\pZ]",
}
_IGNORED = str.maketrans("", "", "_- ")
_KNOWN = {name.lower(): name for name in _SCRIPTS.split()} | {
    name.translate(_IGNORED).lower(): short for short, names in _CATEGORIES.items() for name in (short, *names.split())
}
_MAX_CODE_POINT = 0x10FFFF
#: The total length of all replacements. RE2 needs seconds to reject much longer patterns.
_MAX_EXPANSION = 128 << 10


#: RE2 rejects these for the reasons for which Go rejects a class, a name and an escape.
_INVALID_CLASS, _INVALID_NAME, _INVALID_ESCAPE = r"\p{?}", "(?P<?>", r"\e"
_NAME = re.compile(r"[A-Za-z0-9_]+")


def to_re2(pattern: str) -> tuple[str, dict[str, str]]:
    """Returns the equivalent RE2 pattern, and the original of each replacement for error messages.

    Raises CelError if it would be too long: a class of 6 characters can become ranges of 10 kB.
    """
    parts: list[str] = []
    originals: dict[str, str] = {}
    position, inside, remaining = 0, False, _MAX_EXPANSION
    while match := (_INSIDE if inside else _OUTSIDE).search(pattern, position):
        text = match[0]
        if match["bracket"]:
            inside = not inside
        elif match["sign"]:
            text = _translate_class(match, inside)
        elif text == r"\C":
            text = _INVALID_ESCAPE
        elif not inside and match["group"] and not _NAME.fullmatch(match["label"]):
            text = _INVALID_NAME
        if text != match[0]:
            originals.setdefault(text, match[0])
            remaining -= len(text)
            if remaining < 0:
                raise CelError("error parsing regexp: expression too large")
        parts += (pattern[position : match.start()], text)
        position = match.end()
    translated = "".join((*parts, pattern[position:]))
    return translated, {translated: pattern, **originals}


def _translate_class(match: re.Match[str], inside: bool) -> str:
    if match["end"] == "":
        return _INVALID_CLASS
    name = match["letter"] or match["name"]
    key = name.removeprefix("^").translate(_IGNORED).lower()
    negated = (match["sign"] == r"\P") != name.startswith("^")
    if key in _MISSING:
        return _ranges(_MISSING[key], negated) if inside else _standalone(_MISSING[key], negated)
    return rf"\{'P' if negated else 'p'}{{{_KNOWN[key]}}}" if key in _KNOWN else _INVALID_CLASS


def _standalone(brackets: str, negated: bool) -> str:
    if not negated:
        return brackets
    return f"[{brackets[2:]}" if brackets.startswith("[^") else f"[^{brackets[1:]}"


@lru_cache(maxsize=16)
def _ranges(brackets: str, negated: bool) -> str:
    """Expands a class to code point ranges, which can be nested in other brackets."""
    import re2

    runs = re2.compile(f"{_standalone(brackets, negated)}+")
    return "".join(f"\\x{{{first:x}}}-\\x{{{last:x}}}" for first, last in _code_point_runs(runs))


def _code_point_runs(runs: re.Pattern[str]) -> Iterator[tuple[int, int]]:
    """Yields the first and last code point of each run of matching characters, except surrogates."""
    for start, end in ((0, 0xD7FF), (0xE000, _MAX_CODE_POINT)):
        text = "".join(map(chr, range(start, end + 1)))
        for run in runs.finditer(text):
            yield start + run.start(), start + run.end() - 1
