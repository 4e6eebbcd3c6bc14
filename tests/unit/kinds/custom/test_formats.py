"""Strings that match or fail each format."""

from __future__ import annotations

import pytest

from apimachinery.formats import known_format, matches_format

# fmt: off
GOOD = {
    "byte": ["YQ==", "YWJj", "a+/b"],
    "cidr": ["1.2.3.4/8", "1.2.3.0/24", "::1/128", "::/0"],
    "creditcard": ["4111111111111111", "x"],
    "date": ["2020-01-02", "2020-02-29"],
    "datetime": ["2020-01-02T03:04:05Z", "2020-01-02t03:04:05z", "2020-01-02T03:04:05.1Z",
                 "2020-01-02T03:04:05+01:00"],
    "duration": ["1h", "1h30m", "1.5h", "-1h", "0", "1 hour", "3 days", "2 weeks", "1µs",
                 "5 microseconds", "1 min", "1d"],
    "email": ["a@b.c", "Bob Smith <a@b.c>", "a+b@c.d", "ü@b.c", "a@1.2.3.4"],
    "hostname": ["a", "example.com", "m-yhost", "my-host.com", "1.com", "ü.de", "日本.jp", "localhost"],
    "ipv4": ["1.2.3.4", "255.255.255.255"],
    "ipv6": ["::1", "1:2:3:4:5:6:7:8", "FE80::ABCD", "1:2:3:4:5:6:1.2.3.4"],
    "k8s-long-name": ["a.b"],
    "k8s-short-name": ["a", "a-b", "1"],
    "mac": ["01:23:45:67:89:ab", "01-23-45-67-89-AB", "01:23:45:67:89:ab:cd:ef"],
    "uri": [
        "http://example.com", "http://a:80/x", "http://[::1]:80/", "/a/b", "mailto:a@b.c", "urn:isbn:1",
        "http://user:pw@a/", "http://a/ä", "unix:///var/run", "ssh://git@github.com/a/b.git", "http://a?b=%zz",
    ],
    "uuid": ["6ba7b810-9dad-11d1-80b4-00c04fd430c8", "6BA7B8109DAD11D180B400C04FD430C8"],
    "uuid4": ["6ba7b810-9dad-41d1-80b4-00c04fd430c8"],
}
BAD = {
    "byte": ["", "YQ=", "YW Jj", "YWJj\n", "a-_b"],
    "cidr": ["1.2.3.4/33", "1.2.3.4/", "/8", "1.2.3.4", "::1/129", "1.2.3.4/255.0.0.0", "1.2.3.4/٣"],
    "date": ["2020-1-2", "2020-02-30", "20200102", "2020-01-02T", "2020-W01-1", "2020-01-0２"],
    "datetime": ["2020-01-02", "2020-01-02T03:04:05", "2020-01-02T24:00:00Z", "2020-02-30T00:00:00Z",
                 "2020-01-02T03:04:05Z "],
    "duration": ["1", "1hrs", "1 foo", "h", "-", "99999999999999999999 days", "١h"],
    "email": ["a@", "@b", "a b@c.d", "a@b.c, d@e.f", "a@@b.c"],
    "hostname": ["a.b", "example.com.", "my-host", "-a.com", "a_b.com", "1.2.3.4", "ex ample.com", "", "a\n"],
    "ipv4": ["1.2.3", "1.2.3.256", "1.2.3.4 ", "１.2.3.4", "::1"],
    "ipv6": [":::", "1:2:3", "::1/64", "[::1]", "1.2.3.4"],
    "k8s-long-name": ["a..b", "A.b", "a_b.c"],
    "k8s-short-name": ["A", "-a", "a.b", "a\n", "ä"],
    "mac": ["01:23:45:67:89", "01:23:45-67:89:ab", "01:23:45:67:89:ag", "01:23:45:67:89:ab:cd"],
    "uri": [
        "http://a:x", "http://[::1", "a/b", "?a=b", "", "http://a b/", "http://a/%zz", "http://a\tb", "/%",
        "http://a:80:90/", "git@github.com:a/b.git",
    ],
    "uuid": ["6ba7b810-9dad-11d1-80b4-00c04fd430c", "{6ba7b810-9dad-11d1-80b4-00c04fd430c8}"],
    "uuid4": ["6ba7b810-9dad-11d1-80b4-00c04fd430c8"],
}
# fmt: on


@pytest.mark.parametrize("name", GOOD)
def test_valid_format_values(name: str) -> None:
    assert [text for text in GOOD[name] if not matches_format(name, text)] == []


@pytest.mark.parametrize("name", BAD)
def test_invalid_format_values(name: str) -> None:
    assert [text for text in BAD[name] if matches_format(name, text)] == []


def test_dashes_in_names_do_not_count_and_other_formats_allow_everything() -> None:
    assert matches_format("date-time", "2020-01-02T03:04:05Z")
    assert not matches_format("date-time", "2020-01-02")
    assert known_format("dateti-me", ("string",))
    assert known_format("no-such", ("string",)) == ""
    assert matches_format("no-such", "x")
