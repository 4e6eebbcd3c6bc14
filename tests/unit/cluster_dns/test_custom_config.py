"""Hosts, rewrites and stub domains from the ConfigMap coredns-custom."""

import re
from pathlib import Path

import dns.rcode
import pytest
import yaml

from cluster_dns.corefile import ConfigError, parse_config
from cluster_dns.event_handlers import ConfigReloader
from cluster_dns.upstream import Upstream
from cluster_dns.views import ConfigMap
from kubeclient.views import Meta
from tests.unit.cluster_dns.harness import PRIMARY_IP, SECONDARY_IP, WEB, WEB_IP, Harness, rdata

HOSTS = "hosts {\n 10.0.0.1 NAS.lan nas # a comment\n fd00::1 nas.lan\n ttl 60\n fallthrough\n}\n"
REWRITE_BLOCK = r"""rewrite stop {
    name regex (.*)\.apps\.lan\.$ {1}.x.svc.cluster.local
    answer name (.*)\.x\.svc\.cluster\.local {1}.apps.lan
}"""
STUB = "corp.lan:53, 10.1.0.0/16 {\n errors\n cache 10\n forward . SECONDARY\n reload\n}"


@pytest.mark.parametrize(
    ("override", "server", "name", "expected"),
    [
        (HOSTS, "", "nas.lan", "10.0.0.1"),
        (HOSTS, "", "other.lan", PRIMARY_IP),
        ("hosts { 10.0.0.1 a.lan }\nhosts { 10.0.0.2 b.lan }", "", "b.lan", "10.0.0.2"),
        ("hosts { 10.0.0.1 a.lan }", "", "b.lan", "SERVFAIL"),
        ("hosts { 10.0.0.1 a.lan }", "", WEB, WEB_IP),
        ("hosts custom.hosts lan { 10.0.0.1 a.lan }", "", "example.org", PRIMARY_IP),
        ("", f"lan {{\n{HOSTS}}}", "nas.lan", "10.0.0.1"),
        ("", f"lan {{\n{HOSTS}}}", "nas", PRIMARY_IP),
        (f"rewrite name git.lan {WEB}", "", "Git.lan", WEB_IP),
        (f"rewrite name exact git.lan {WEB}", "", "a.git.lan", PRIMARY_IP),
        ("rewrite name suffix .lan .x.svc.cluster.local answer auto", "", "web.lan", WEB_IP),
        ("rewrite name prefix www web", "", "www.x.svc.cluster.local", WEB_IP),
        ("rewrite name substring old x", "", "web.old.svc.cluster.local", WEB_IP),
        (rf'rewrite name regex "^[a-z]{{2}}\.lan" {WEB}', "", "ab.lan", WEB_IP),
        (REWRITE_BLOCK, "", "web.apps.lan", WEB_IP),
        (REWRITE_BLOCK, "", "none.apps.lan", "NXDOMAIN"),
        (f"rewrite continue name a b\nrewrite name b {WEB}", "", "a", WEB_IP),
        (f"rewrite name a b\nrewrite name b {WEB}", "", "a", PRIMARY_IP),
        (f"{HOSTS}rewrite name files.lan nas.lan", "", "files.lan", "10.0.0.1"),
        (r"rewrite name regex (\w+) {1}{1}", "", "a" * 40, "SERVFAIL"),
        ("rewrite name wiki wiki.corp.lan", STUB, "wiki", SECONDARY_IP),
        ("", f"lan {{\n rewrite name git.lan {WEB}\n forward . 127.0.0.1\n}}", "git.lan", WEB_IP),
        ("", STUB, "a.corp.lan", SECONDARY_IP),
        ("", STUB, "4.3.1.10.in-addr.arpa", SECONDARY_IP),
        ("", STUB, "notcorp.lan", PRIMARY_IP),
        ("forward . SECONDARY { force_tcp }", "", "example.org", SECONDARY_IP),
        ("forward . SECONDARY { except lan }", "", "a.lan", PRIMARY_IP),
        ("forward . SECONDARY\nforward lan /etc/resolv.conf { policy sequential }", "", "a.lan", PRIMARY_IP),
        ("forward . SECONDARY", "", "none.cluster.local", "NXDOMAIN"),
        ("", "local { forward . SECONDARY }", "none.cluster.local", "NXDOMAIN"),
        ("", "east.cluster.local { forward . SECONDARY }", "a.east.cluster.local", SECONDARY_IP),
    ],
)
async def test_names_resolve_as_configured(
    harness: Harness, override: str, server: str, name: str, expected: str
) -> None:
    await harness.query(name)  # a cached answer must not outlive the change
    harness.configure(override, server)
    response = await harness.query(name)
    assert (rdata(response) or [dns.rcode.to_text(response.rcode())]) == [expected]
    assert all(rrset.name.to_text() == name + "." for rrset in response.answer)


async def test_hosts_have_both_families_and_reverse_names(harness: Harness) -> None:
    harness.configure(HOSTS)
    harness.set_service("files", type="ExternalName", externalName="nas.lan")
    assert str((await harness.query("nas.lan", "AAAA")).answer[0]) == "nas.lan. 60 IN AAAA fd00::1"
    assert await harness.lookup("nas", "AAAA") == []
    assert await harness.lookup("1.0.0.10.in-addr.arpa", "PTR") == ["nas.lan.", "nas."]
    assert await harness.lookup("files.x.svc.cluster.local") == ["nas.lan.", "10.0.0.1"]
    assert not harness.primary.queries


async def test_answer_auto_rewrites_srv_targets(harness: Harness) -> None:
    harness.configure("rewrite name suffix .lan .x.svc.cluster.local answer auto")
    response = await harness.query("_http._tcp.web.lan", "SRV")
    assert rdata(response) == ["0 100 80 web.lan."]
    assert str(response.additional[0]) == f"web.lan. 5 IN A {WEB_IP}"


async def test_a_stub_domain_has_its_own_ttl_and_never_falls_back_to_the_host(harness: Harness) -> None:
    harness.configure(server=STUB)
    assert (await harness.query("a.corp.lan")).answer[0].ttl == 10
    harness.secondary.respond_with(rcode=dns.rcode.REFUSED)
    assert (await harness.query("b.corp.lan")).rcode() == dns.rcode.REFUSED
    assert not harness.primary.queries


def test_upstream_addresses_and_hosts_files() -> None:
    text = "forward . dns://10.0.0.1 [fd00::1]:54 fe80::1%eth0\nhosts /etc/coredns/custom/lan.db"
    block = parse_config({"a.override": text, "lan.db": "10.0.0.2 nas"}).default
    assert block.forwards[0].upstreams == (Upstream("10.0.0.1"), Upstream("fd00::1", 54), Upstream("fe80::1%eth0"))
    assert "nas" in block.hosts[0].records


@pytest.mark.parametrize(
    ("key", "text", "message"),
    [
        ("a.override", "errors\ntemplate IN A lan {\n}", "a.override, line 2: `template IN A lan` is not supported"),
        ("a.override", "hosts {\n 10.0.0.256 a\n}", "line 2: '10.0.0.256' does not appear"),
        ("a.override", "hosts { 10.0.0.1 *.lan }", "for wildcards"),
        ("a.override", "hosts /etc/hosts", "not a key"),
        ("a.override", "hosts {", "closing brace"),
        ("a.override", "}", "unexpected }"),
        ("a.override", "rewrite type AAAA A", "expected `rewrite"),
        ("a.override", "rewrite name a b answer", "expected `answer"),
        ("a.override", "rewrite name regex ( b", "not a valid regular expression"),
        ("a.override", "rewrite name regex (a) {2}", "refers to a group"),
        ("a.override", "forward .", "expected `forward"),
        ("a.override", "forward . tls://192.0.2.1", "only plain DNS"),
        ("a.override", "forward . 192.0.2.1:99999", "is not IP"),
        ("a.override", "forward . 192.0.2.1 { tls }", "option `tls` is not supported"),
        ("a.server", "forward . 192.0.2.1", "expected a server block"),
        ("a.server", "lan:5353 { errors }", "only port 53"),
        ("a.server", "lan { errors }\nLAN. { errors }", "two server blocks"),
        ("Corefile", "", "must end with .override or .server"),
    ],
)
def test_errors_name_the_place_and_the_reason(key: str, text: str, message: str) -> None:
    with pytest.raises(ConfigError, match=re.escape(message)):
        parse_config({key: text})


async def test_the_last_valid_configuration_stays(harness: Harness) -> None:
    reasons: list[str] = []
    reloader = ConfigReloader(harness.resolver, lambda _reference, _type, reason, _message: reasons.append(reason))
    invalid = {"a.override": "hosts { 10.0.0.3 nas }\nwhoami", "b.override": "hosts { 10.0.0.2 nas }"}
    for data, expected in ((invalid, "10.0.0.2"), ({"c.override": HOSTS}, "10.0.0.1"), (invalid, "10.0.0.1")):
        reloader.on_config_map(None, config_map := ConfigMap(Meta("coredns-custom", "kube-system"), data))
        assert await harness.lookup("nas") == [expected]
    assert reasons == ["InvalidDNSConfig", "DNSConfigApplied", "InvalidDNSConfig"]
    reloader.on_config_map(config_map, None)
    assert await harness.lookup("nas") == [PRIMARY_IP]


def test_the_example_in_the_manual_is_valid() -> None:
    manual = (Path(__file__).parents[3] / "docs" / "dns.md").read_text()
    (example,) = re.findall(r"```yaml\n(.*?)```", manual, re.DOTALL)
    assert parse_config(yaml.safe_load(example)["data"]).servers
