"""Numbers, times, base64, UUIDs and CEL conversions are parsed as by upstream's Go libraries."""

import re

import pytest

from apimachinery import names, timestamps
from apimachinery.cel.environment import Budget, Environment
from apimachinery.cel.errors import CelError
from apimachinery.decode import decode, decode_typed, decode_value
from apimachinery.errors import StatusError
from apimachinery.schema import json_body
from kinds.resources import require

PODS = require("v1", "pods")


@pytest.mark.parametrize(
    ("number", "exact", "via_float"),
    [
        ("18446744073709551616", "18446744073709551616", "18446744073709552k"),
        ("9223372036854775807", "9223372036854775807", "9223372036854775807"),
        ("12345678901.123456789", "12345678901123456789n", "12345678901.123457"),
        ("1e3", "1e3", "1k"),
        ("0.5", "500m", "500m"),
    ],
)
def test_quantities_sent_as_numbers_keep_their_digits_except_in_apply(number: str, exact: str, via_float: str) -> None:
    body = b'{"spec": {"overhead": {"memory": %s}}}' % number.encode()
    for _ in range(3):  # pod specs are cached
        assert decode(PODS, body).obj["spec"]["overhead"] == {"memory": exact}
    parsed = json_body.parse(body)
    assert decode_typed(PODS, parsed, source=body).obj["spec"]["overhead"] == {"memory": exact}
    assert decode_typed(PODS, parsed, partial=True).obj["spec"]["overhead"] == {"memory": via_float}


def test_times() -> None:
    assert timestamps.canonical("2026-01-02T3:04:05Z", micro=False) == "2026-01-02T03:04:05Z"
    assert timestamps.canonical("2026-01-02T03:04:05,123456-24:60", micro=True) == "2026-01-03T04:04:05.123456Z"
    for text in ("2026-01-02T03:04:05z", "2026-01-02t03:04:05Z", "2026-02-30T03:04:05Z", "tomorrow"):
        with pytest.raises(ValueError, match=f'parsing time "{text}" as "2006-01-02T15:04:05Z07:00"'):
            timestamps.canonical(text, micro=False)


@pytest.mark.parametrize(("text", "offset"), [("pass word", 4), ("admin", 4), ("YQ=", 3), ("YQ==YQ==", 4), ("a===", 1)])
def test_base64_errors_name_the_offset(text: str, offset: int) -> None:
    with pytest.raises(StatusError, match=f"illegal base64 data at input byte {offset}$"):
        decode_value(require("v1", "secrets"), {"data": {"key": text}})


def test_uuid_errors() -> None:
    assert names.uuid("http") == ["error validating uid: invalid UUID length: 4"]
    assert names.uuid("9b2c6f7e-1111-4222-8333-44445555666g") == ["error validating uid: invalid UUID format"]
    assert "normalized form" in names.uuid("{9b2c6f7e-1111-4222-8333-444455556666}")[0]


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("semver('1.0')", "No Major.Minor.Patch elements found"),
        ("ip('x')", 'ParseAddr("x"): unable to parse IP'),
        ("cidr('10.0.0.0/08')", 'bad bits after slash: "08"'),
        ("url('x')", 'parse "x": invalid URI for request'),
        ("'a'.find(string('('))", "error parsing regexp: missing closing ): `(`"),
    ],
)
def test_cel_conversion_errors(expression: str, message: str) -> None:
    with pytest.raises(CelError, match=re.escape(message)):
        Environment({}).compile(expression).run({}, Budget())


@pytest.mark.parametrize(
    ("body", "message"),
    [
        (b'{"a":', "unexpected end of JSON input"),
        (b'{"a":[1 2]}', "invalid character '2' after array element"),
        (b'[{"a":1 2}]', "invalid character '2' after object key:value pair"),
        (b"{a}", "invalid character 'a' looking for beginning of object key string"),
    ],
)
def test_json_syntax_errors(body: bytes, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        json_body.parse(body)
