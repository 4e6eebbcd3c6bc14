"""Finds host names and ports in error messages, commands and configuration."""

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

_HOST = r"[a-z][a-z0-9_-]{0,62}(?:\.[a-z0-9_-]{1,63}){0,8}|\d{1,3}(?:\.\d{1,3}){3}"
_SCHEME_PORTS = {
    "http": 80,
    "https": 443,
    "postgres": 5432,
    "postgresql": 5432,
    "mysql": 3306,
    "redis": 6379,
    "mongodb": 27017,
    "amqp": 5672,
}
_NAMED = rf"(?P<host>{_HOST})(?![\w$({{-]|\.[\w$])"
_PORT = r"(?P<port>\d{2,5})\b"
_URL = rf"\b(?P<scheme>[a-z]{{2,12}})://(?:[^\s/]{{0,200}}@)?{_NAMED}(?::{_PORT}|(?!:\S))"
_HOST_PORT = rf"(?<![\w./:@$-]){_NAMED}:{_PORT}(?![.:]\d|@)"
_IN_ERRORS = (
    r"(?:lookup|ENOTFOUND|EAI_AGAIN|bad address|UnknownHostException:|resolve(?: host(?:name)?:?)?|can't find"
    rf"|translate host name|in upstream|server host|getaddrinfo for) ['\"]?{_NAMED}(?::{_PORT})?",
    rf"(?:host=|server at |server on |on host |connect to )['\"]?{_NAMED}['\"]?(?: \(\S+\))?,? port[= ]{_PORT}",
    _URL,
    _HOST_PORT,
    rf"(?:remote host \(|server on '|/(?=\d)){_NAMED}(?::{_PORT})?",
)
_IN_COMMANDS = (
    _URL,
    rf"\bnc(?: -[a-km-z]+(?: ?\d+(?= ))?)* {_NAMED} {_PORT}",
    rf"connect\w*\(\('?{_NAMED}'?, ?{_PORT}",
    rf"/dev/tcp/{_NAMED}/{_PORT}",
    rf"\b(?:nslookup|getent hosts|dig|ping)(?: -\S+(?: \d+)?)* {_NAMED}",
    rf"\b(?:pg_isready|psql|mysql\w*|redis-cli)\b[^;|\n]{{0,80}}? -h ?{_NAMED}(?: -[pP] ?{_PORT})?",
    rf"\b(?:wget|curl|wait-for\S*|server|\w+_pass)\b[^;|\n]{{0,80}}?{_HOST_PORT}",
)
_SOURCE_FILE = re.compile(r"\.(go|py|js|ts|java|rb|rs|php|c|cc|conf|sh|ya?ml)$")


class Address(NamedTuple):
    host: str
    #: 0 if unknown.
    port: int = 0

    def __str__(self) -> str:
        return f"{self.host}:{self.port}" if self.port else self.host

    @property
    def is_loopback(self) -> bool:
        return self.host == "localhost" or self.host.startswith("127.")

    @property
    def is_ip(self) -> bool:
        return self.host[0].isdigit()


def _find(patterns: tuple[str, ...], text: str) -> Iterator[Address]:
    for pattern in patterns:
        for match in re.finditer(pattern, text):
            groups = match.groupdict("")
            port = int(groups.get("port") or _SCHEME_PORTS.get(groups.get("scheme", ""), 0))
            is_url = "scheme" in groups
            if (
                port < 65536
                and (port or not is_url)
                and match["host"] != "0.0.0.0"
                and not _SOURCE_FILE.search(match["host"])
            ):
                yield Address(match["host"], port)


def in_error(line: str) -> Address | None:
    """Returns the address that a connection error is about."""
    return next(_find(_IN_ERRORS, re.sub(r"\[::1\]|(?<= )::1(?=:)", "localhost", line)), None)


def in_script(text: str, environment: Mapping[str, str], namespace: str) -> list[Address]:
    """Returns the addresses to which a command line or a configuration file connects."""
    text = re.sub(r"\$\(cat \S+/serviceaccount/namespace\)", namespace, text)
    text = re.sub(
        r"\$(?:\((\w+)\)|\{(\w+)\}|(\w+))",
        lambda match: environment.get(match[match.lastindex or 0], match[0])[:300],
        text,
    )
    text = re.sub(r"(?m)^ *#.*", "", text).replace('"', "")
    upstreams = re.findall(r"\bupstream (\S+)", text)  # names that nginx defines itself
    return [address for address in _find(_IN_COMMANDS, text) if address.host not in upstreams]


def in_environment(environment: Mapping[str, str]) -> Iterator[Address]:
    for name, value in environment.items():
        if re.search("LISTEN|BIND|ADVERTISE|PUBLIC|EXTERNAL|ORIGIN|ALLOWED|NO_PROXY|IMAGE|VIRTUAL", name.upper()):
            continue
        is_address = re.search(r".(HOST|HOSTNAME|SERVERS?|ADDR|ADDRESS|ENDPOINT|URL|BROKERS?)$", name)
        if re.search(r".(HOST|_HOSTNAME)$", name) and re.fullmatch(_HOST, value) and value != "0.0.0.0":
            port = environment.get(re.sub("HOST(NAME)?$", "PORT", name), "")
            yield Address(value, int(port) if re.fullmatch(r"\d{1,5}", port) else 0)
        else:
            yield from _find((_URL, _HOST_PORT) if is_address else (_URL,), value[:1000])
