"""Parses the ConfigMap `coredns-custom`, as k3s and AKS define it: fragments of CoreDNS's Corefile.

Keys named `*.override` hold directives for all names, and keys named `*.server` hold server blocks for single zones.
"""

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network

from cluster_dns.config import (
    DEFAULT_TTL_SECONDS,
    GROUP_REFERENCE,
    CustomDnsConfig,
    ForwardRule,
    NameSubstitution,
    RewriteRule,
    ServerBlock,
    StaticHostRecords,
)
from cluster_dns.records import PTR, Record, address_record, is_valid_name
from cluster_dns.upstream import Upstream

KEY_SUFFIXES = (".override", ".server")
#: As in CoreDNS.
MAX_UPSTREAMS, MAX_TTL_SECONDS, BARE_CACHE_TTL_SECONDS = 15, 65535, 3600
#: For one server block. Every query may have to try all of them.
MAX_RULES = 500
_MAX_REGEX_BYTES = 256 * 1024
_TOKEN = re.compile(r'"(?P<quoted>[^"]*)"|#.*|(?P<word>[^\s#]+)')
_NAME = re.compile(r"[a-z0-9_.-]*")
_MATCH_TYPES = ("exact", "prefix", "suffix", "substring", "regex")


class ConfigError(Exception):
    """The configuration is invalid or unsupported. The message names the key and the line."""


@dataclass(slots=True)
class _Directive:
    """The words of one line, and the lines between the braces that follow."""

    location: str
    words: list[str]
    body: list["_Directive"] = field(default_factory=list)


def parse_config(data: Mapping[str, str]) -> CustomDnsConfig:
    """Parses the Corefile fragments in the data of the `coredns-custom` ConfigMap.

    Raises ConfigError if any is invalid.
    """
    config = CustomDnsConfig()
    for key in sorted(data):
        if key.endswith(KEY_SUFFIXES):
            _add_key(config, key, data)
        elif not any(key in text for other, text in data.items() if other.endswith(KEY_SUFFIXES)):
            raise ConfigError(f"{key}: a key must end with .override or .server, or be the file of a hosts directive")
    return config


def parse_valid_keys(data: Mapping[str, str]) -> CustomDnsConfig:
    """Parses the Corefile fragments in the data of the `coredns-custom` ConfigMap, skipping keys that have errors."""
    config = CustomDnsConfig()
    for key in sorted(data):
        if key.endswith(KEY_SUFFIXES):
            with suppress(ConfigError):
                _add_key(CustomDnsConfig(), key, data)  # a dry run, so that an invalid key is not applied in part
                _add_key(config, key, data)
    return config


def _add_key(config: CustomDnsConfig, key: str, files: Mapping[str, str]) -> None:
    directives = _tokenize(key, files[key])
    if key.endswith(".override"):
        _add_directives(config.default, directives, files)
        return
    for server in directives:
        with _located(server):
            if not server.body:
                raise ValueError("expected a server block, such as `example.org { ... }`")
            for address in " ".join(server.words).replace(",", " ").split():
                zone = _zone(address.removeprefix("dns://").removesuffix(":53"))
                if zone in config.servers:
                    raise ValueError(f"zone {zone} has two server blocks")
                block = config.servers.setdefault(zone, ServerBlock(zone)) if zone else config.default
                _add_directives(block, server.body, files)


def _tokenize(key: str, text: str) -> list[_Directive]:
    stack = [_Directive(key, [])]
    for number, line in enumerate(text.splitlines(), 1):
        location, is_new_directive = f"{key}, line {number}", True
        for token in _TOKEN.finditer(line):
            word, siblings = token["word"], stack[-1].body
            if word == "{" and siblings:
                stack.append(siblings[-1])
            elif word == "}" and len(stack) > 1:
                stack.pop()
            elif word in ("{", "}"):
                raise ConfigError(f"{location}: unexpected {word}")
            elif token.lastgroup is not None:
                if is_new_directive:
                    siblings.append(_Directive(location, []))
                siblings[-1].words.append(token[token.lastgroup])
            is_new_directive = word in ("{", "}")
    if len(stack) > 1:
        raise ConfigError(f"{stack[-1].location}: the closing brace is missing")
    return stack[0].body


@contextmanager
def _located(directive: _Directive) -> Iterator[None]:
    """Turns a ValueError into a ConfigError with the directive's location."""
    try:
        yield
    except ValueError as error:
        raise ConfigError(f"{directive.location}: {error}") from None


def _add_directives(block: ServerBlock, directives: list[_Directive], files: Mapping[str, str]) -> None:
    for directive in directives:
        with _located(directive):
            if any(option.body for option in directive.body):
                raise ValueError("too many nested blocks; a server block belongs at the top of a *.server key")
            match directive.words:
                case ["hosts", *arguments]:
                    block.hosts.append(_hosts(arguments, directive.body, block.zone, files))
                case ["rewrite", *arguments]:
                    arguments += [word for line in directive.body for word in line.words]
                    block.rewrites.append(_rewrite(arguments))
                case ["forward", *arguments]:
                    block.forwards.append(_forward(arguments, directive.body))
                case ["cache", *arguments]:
                    if directive.body or len(arguments) > 1:
                        raise ValueError("cache supports only a TTL, as in `cache 30`")
                    block.max_ttl = _number(arguments[0], MAX_TTL_SECONDS) if arguments else BARE_CACHE_TTL_SECONDS
                case ["errors" | "loop" | "loadbalance"] | ["loadbalance", "round_robin"] | ["reload", *_]:
                    pass  # always on
                case ["log", *_]:
                    pass  # there is no query log, but many examples have this line
                case words:
                    raise ValueError(f"`{' '.join(words)}` is not supported; use hosts, rewrite name, forward or cache")
            if len(block.hosts) + len(block.rewrites) + len(block.forwards) > MAX_RULES:
                raise ValueError(f"more than {MAX_RULES} directives for one zone")


def _hosts(arguments: list[str], lines: list[_Directive], zone: str, files: Mapping[str, str]) -> StaticHostRecords:
    """Parses `hosts [FILE [ZONE...]] { ... }`."""
    file = arguments[0].rpartition("/")[2] if arguments else ""
    if file in files:
        lines = [*_tokenize(file, files[file]), *lines]
    ttl, has_reverse = DEFAULT_TTL_SECONDS, True
    fallthrough: tuple[str, ...] = ()
    entries = []
    for line in lines:
        with _located(line):
            match line.words:
                case ["fallthrough", *zones]:
                    fallthrough = tuple(map(_zone, zones or ["."]))
                case ["ttl", seconds]:
                    ttl = _number(seconds, MAX_TTL_SECONDS)
                case ["no_reverse"]:
                    has_reverse = False
                case ["reload", _]:
                    pass
                case [ip, *names] if names:
                    entries += [(_name(name), ip_address(ip.partition("%")[0])) for name in names]
                case _:
                    raise ValueError("expected an IP address and names, or fallthrough, ttl or no_reverse")
    # Inline entries often follow the name of a file that does not exist. NodeHosts is k3s's file of node names.
    if file and not entries and file not in files and file != "NodeHosts":
        raise ValueError(f"the hosts file {file} is not a key of this ConfigMap")
    records: dict[str, list[Record]] = {}
    for name, address in dict.fromkeys(entries):
        records.setdefault(name, []).append(address_record(name, str(address), ttl))
        if has_reverse:
            records.setdefault(address.reverse_pointer, []).append(Record(address.reverse_pointer, PTR, ttl, b"", name))
    return StaticHostRecords(records, tuple(map(_zone, arguments[1:])) or (zone,), fallthrough)


def _rewrite(words: list[str]) -> RewriteRule:
    """Parses `rewrite [stop|continue] name [TYPE] FROM TO [answer auto|name FROM TO|value FROM TO]...`."""
    mode = words.pop(0) if words[:1] in (["stop"], ["continue"]) else "stop"
    match words:
        case ["name", match_type, old, new, *options] if match_type in _MATCH_TYPES:
            question = _substitution(match_type, old, new)
        case ["name", old, new, *options] if old not in _MATCH_TYPES:
            question = _substitution("exact", old, new)
        case _:
            raise ValueError(f"expected `rewrite [stop|continue] name [{'|'.join(_MATCH_TYPES)}] FROM TO`")
    auto = question.match_type == "exact"
    answer_rules: dict[str, list[NameSubstitution]] = {"name": [], "value": []}
    while options:
        match options[1:] if options[0] == "answer" else options:
            case ["auto", *options]:
                auto = True
            case ["name" | "value" as part, old, new, *options]:
                answer_rules[part].append(_substitution("regex", old, new))
            case _:
                raise ValueError("expected `answer auto`, `answer name FROM TO` or `answer value FROM TO`")
    return RewriteRule(question, mode == "stop", auto, tuple(answer_rules["name"]), tuple(answer_rules["value"]))


def _substitution(match_type: str, old: str, new: str) -> NameSubstitution:
    if match_type != "regex":
        for name in (old, new):
            _name(name if match_type == "exact" else name.removeprefix("."))
        return NameSubstitution(match_type, old.lower().removesuffix(".") + ".", new.lower().removesuffix(".") + ".")
    import re2  # most clusters never need its memory

    options = re2.Options()
    options.log_errors = False
    options.max_mem = _MAX_REGEX_BYTES
    try:
        regex = re2.compile(old, options=options)
    except re2.error:
        raise ValueError(f"`{old}` is not a valid regular expression (RE2), or too large") from None
    if any(int(number) > regex.groups for number in GROUP_REFERENCE.findall(new)):
        raise ValueError(f"`{new}` refers to a group that `{old}` does not have")
    _name(GROUP_REFERENCE.sub(r"\1", new))
    return NameSubstitution(match_type, old, new.lower(), regex)


def _forward(arguments: list[str], options: list[_Directive]) -> ForwardRule:
    """Parses `forward ZONE ADDRESS... { ... }`."""
    if not 1 <= len(arguments) - 1 <= MAX_UPSTREAMS:
        raise ValueError(f"expected `forward ZONE ADDRESS...` with 1 to {MAX_UPSTREAMS} addresses")
    upstreams = tuple(None if word == "/etc/resolv.conf" else _upstream(word) for word in arguments[1:])
    excluded: list[str] = []
    force_tcp = False
    for option in options:
        with _located(option):
            match option.words:
                case ["except", *zones] if zones:
                    excluded += map(_zone, zones)
                case ["force_tcp"]:
                    force_tcp = True
                case ["prefer_udp"] | ["policy", "sequential" | "random" | "round_robin"]:
                    pass  # if any resolver will do, so will the first
                case ["max_concurrent" | "max_fails" | "expire" | "health_check", _, *_]:
                    pass  # tuning that changes no answer
                case words:
                    raise ValueError(f"the forward option `{' '.join(words)}` is not supported")
    return ForwardRule(_zone(arguments[0]), upstreams, tuple(excluded), force_tcp)


def _upstream(text: str) -> Upstream:
    address = text.removeprefix("dns://")
    if "://" in address:
        raise ValueError(f"{text}: only plain DNS is supported; forward to a local resolver that encrypts")
    with suppress(ValueError):
        return Upstream(str(ip_address(address)))
    host, _, port = address.rpartition(":")
    with suppress(ValueError):
        return Upstream(str(ip_address(host.strip("[]"))), _number(port, 65535))
    raise ValueError(f"`{text}` is not IP, IP:PORT or /etc/resolv.conf")


def _zone(text: str) -> str:
    """Parses a domain, or a CIDR that stands for its reverse zone."""
    if "/" not in text:
        if ":" in text:
            raise ValueError(f"{text}: only port 53 is served")
        return _name(text)
    network = ip_network(text, strict=False)
    label_bits = 8 if network.version == 4 else 4
    host_labels, remainder = divmod(network.max_prefixlen - network.prefixlen, label_bits)
    if remainder:
        raise ValueError(f"{text}: the prefix length must be a multiple of {label_bits}")
    return network.network_address.reverse_pointer.split(".", host_labels)[-1]


def _name(text: str) -> str:
    name = text.lower().removesuffix(".")
    if not _NAME.fullmatch(name) or not is_valid_name(name):
        hint = "; for wildcards, use `rewrite name regex`" if "*" in name else ""
        raise ValueError(f"`{text}` is not a valid domain name{hint}")
    return name


def _number(text: str, maximum: int) -> int:
    if not text.isdecimal() or not 1 <= int(text) <= maximum:
        raise ValueError(f"`{text}` is not a number from 1 to {maximum}")
    return int(text)
