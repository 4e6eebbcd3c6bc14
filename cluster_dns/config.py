"""The custom configuration: hosts, rewrites and stub domains, modelled on CoreDNS's plugins of these names."""

import re
from dataclasses import dataclass, field
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from cluster_dns.records import AA, AD, ANY, NOERROR, PTR, Answer, Record, is_subdomain, is_valid_name, suffixes
from cluster_dns.upstream import Upstream

#: As `cache 30` in the Corefiles of kubeadm and k3s.
DEFAULT_TTL_SECONDS = 30
GROUP_REFERENCE = re.compile(r"\{(\d{1,3})\}")


class ForwardRule(Struct, frozen=True):
    """Where queries for a zone are sent. In `upstreams`, None stands for the host's resolvers."""

    zone: str = ""
    upstreams: tuple[Upstream | None, ...] = (None,)
    excluded: tuple[str, ...] = ()
    force_tcp: bool = False
    max_ttl: int = DEFAULT_TTL_SECONDS

    def matches(self, name: str) -> bool:
        return is_subdomain(name, self.zone) and not _is_in_any(name, self.excluded)


@dataclass(frozen=True, slots=True)
class StaticHostRecords:
    """Static A, AAAA and PTR records by name."""

    records: dict[str, list[Record]]
    zones: tuple[str, ...]
    #: The zones in which other names are forwarded.
    fallthrough: tuple[str, ...]

    def lookup(self, name: str, record_type: int) -> Answer | None:
        records = self.records.get(name)
        if records is None or not (record_type == PTR or _is_in_any(name, self.zones)):
            return None
        return Answer(NOERROR, AA, tuple(record for record in records if record_type in (record.type, ANY)))

    def prevents_forwarding(self, name: str, record_type: int) -> bool:
        return record_type != PTR and _is_in_any(name, self.zones) and not _is_in_any(name, self.fallthrough)


@dataclass(frozen=True, slots=True)
class NameSubstitution:
    """Replaces a name or a part of it. As in CoreDNS, `old` and `new` apply to names with the final dot."""

    #: exact, prefix, suffix, substring or regex.
    match_type: str
    old: str
    new: str
    #: `old` compiled by RE2, which has Go's syntax and takes linear time.
    regex: Any = None

    def apply(self, name: str) -> str | None:
        """Returns the new name, or None if `name` does not match. Raises ValueError if the result is invalid."""
        fqdn = name + "."
        match self.match_type:
            case "exact" if fqdn == self.old:
                result = self.new
            case "prefix" if fqdn.startswith(self.old):
                result = self.new + fqdn.removeprefix(self.old)
            case "suffix" if fqdn.endswith(self.old):
                result = fqdn.removesuffix(self.old) + self.new
            case "substring" if self.old in fqdn:
                result = fqdn.replace(self.old, self.new)
            case "regex" if found := self.regex.search(fqdn):
                result = GROUP_REFERENCE.sub(lambda reference: found.group(int(reference[1])) or "", self.new)
            case _:
                return None
        result = result.rstrip(".")
        if not is_valid_name(result):
            raise ValueError(f"{name!r} is rewritten to the invalid name {result!r}")
        return result


@dataclass(frozen=True, slots=True)
class RewriteRule:
    """A `rewrite name` rule, with its `answer auto`, `answer name` and `answer value` options."""

    question: NameSubstitution
    stop: bool = True
    auto: bool = False
    owners: tuple[NameSubstitution, ...] = ()
    targets: tuple[NameSubstitution, ...] = ()

    def restore(self, original: str, rewritten: str, answer: Answer) -> Answer:
        """Turns the answer for the rewritten name into one for the original name.

        Records of the rewritten name itself are always renamed, since glibc would ignore them otherwise.
        """
        inverse: tuple[NameSubstitution, ...] = ()
        if self.auto and self.question.match_type == "suffix":
            inverse = (NameSubstitution("suffix", self.question.new, self.question.old),)
        elif self.auto:
            inverse = (NameSubstitution("exact", f"{rewritten}.", f"{original}."),)

        def restored(record: Record) -> Record:
            name = original if record.name == rewritten else _apply_all(inverse + self.owners, record.name)
            target = record.target and _apply_all(inverse + self.targets, record.target)
            return replace(record, name=name, target=target)

        return Answer(answer.rcode, answer.flags & ~AD, *(tuple(map(restored, section)) for section in answer.sections))


@dataclass(slots=True)
class ServerBlock:
    """The rewrite, hosts and forward directives for one DNS zone, as in a server block of a CoreDNS Corefile."""

    zone: str = ""
    rewrites: list[RewriteRule] = field(default_factory=list)
    hosts: list[StaticHostRecords] = field(default_factory=list)
    forwards: list[ForwardRule] = field(default_factory=list)
    max_ttl: int = DEFAULT_TTL_SECONDS


@dataclass(slots=True)
class CustomDnsConfig:
    """The custom DNS configuration parsed from the `coredns-custom` ConfigMap.

    `default` comes from its `*.override` keys, and `servers`, keyed by zone, from its `*.server` keys.
    """

    default: ServerBlock = field(default_factory=ServerBlock)
    servers: dict[str, ServerBlock] = field(default_factory=dict)

    def block_for(self, name: str) -> ServerBlock:
        """Returns the block with the longest zone that contains the name."""
        if self.servers:
            for zone in suffixes(name):
                if zone in self.servers:
                    return self.servers[zone]
        return self.default

    def forward_for(self, name: str, block: ServerBlock) -> ForwardRule:
        """Returns the Corefile `forward` rule with the longest zone that matches a DNS name.

        Searches the server block `block`, then the block of `name` itself (which differs after a rewrite), then the
        default block.
        """
        for source in (block, self.block_for(name), self.default):
            if matching := [forward for forward in source.forwards if forward.matches(name)]:
                forward = max(matching, key=lambda forward: len(forward.zone))
                return replace(forward, zone=forward.zone or source.zone, max_ttl=block.max_ttl)
        return ForwardRule(max_ttl=block.max_ttl)


def _is_in_any(name: str, zones: tuple[str, ...]) -> bool:
    return any(is_subdomain(name, zone) for zone in zones)


def _apply_all(substitutions: tuple[NameSubstitution, ...], name: str) -> str:
    for substitution in substitutions:
        name = substitution.apply(name) or name
    return name
