#!/usr/bin/env bash
# Caddy 2.11.2: `dynamic srv _shop._tcp.example.test` sends half of the requests to the server that DNS names as a reserve.
#
# SRV records have a priority, and RFC 2782 says that clients must take the lowest one that answers: 10 for the site, 20 for its copy in
# another town, which may be older or read-only. Caddy sorts its list by priority, but the usual policy, `random`, draws from all of it.
# So visitors go back and forth between both while nothing is wrong. With `lb_policy first` all of them get the site; add `fail_duration`
# and `lb_try_duration`, so that they get the copy when it is down.
#
# Seen: who answers 60 or more of 200 requests, by default and with `lb_policy first`. dnspython 2.8.0 serves the names.
set -euo pipefail
folder=$(mktemp -d)
trap 'set +eu; kill $(jobs -p) 2>/dev/null; rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tool" -c conda-forge caddy=2.11.2 >/dev/null 2>&1
python3 -m venv venv
venv/bin/pip install -q dnspython==2.8.0 2>/dev/null
cat > servers.py <<'PY'
import pathlib
import socket

import dns.message
import dns.rrset

names = socket.socket(type=socket.SOCK_DGRAM)
names.bind(("127.0.0.1", 0))
sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(4)]
usual, first, site, reserve = (one.getsockname()[1] for one in sockets)
resolver = f"resolvers 127.0.0.1:{names.getsockname()[1]}"
proxy = f"dynamic srv _shop._tcp.example.test {{\n{resolver}\n}}\ntransport http {{\n{resolver}\n}}"
pathlib.Path("Caddyfile").write_text(f"""
{{\nadmin off\nauto_https off\n}}
http://:{usual} {{\nreverse_proxy {{\n{proxy}\n}}\n}}
http://:{first} {{\nreverse_proxy {{\n{proxy}\nlb_policy first\n}}\n}}
http://:{site} {{\nrespond site\n}}
http://:{reserve} {{\nrespond reserve\n}}
""")
for one in sockets:
    one.close()
pathlib.Path("ports").write_text(f"{usual} {first}\n")
while True:
    question, client = names.recvfrom(4096)
    answer = dns.message.make_response(dns.message.from_wire(question))
    name, kind = answer.question[0].name, dns.rdatatype.to_text(answer.question[0].rdtype)
    records = {"SRV": [f"10 1 {site} site.example.test.", f"20 1 {reserve} reserve.example.test."], "A": ["127.0.0.1"]}.get(kind)
    if records:
        answer.answer.append(dns.rrset.from_text(name, 60, "IN", kind, *records))
    names.sendto(answer.to_wire(), client)
PY
venv/bin/python servers.py &
until [[ -s ports ]]; do sleep 0.1; done
read -r usual first < ports
HOME=$folder tool/bin/caddy run >/dev/null 2>&1 &
share() {
    curl -s --retry 20 --retry-connrefused --retry-delay 1 "http://127.0.0.1:$1/[1-200]" > answers
    for name in site reserve; do (($(grep -o $name answers | wc -l) < 60)) || echo -n " $name"; done
}
seen="usual:$(share "$usual"), first:$(share "$first")"
echo "$seen"
[[ $seen == "usual: site reserve, first: site" ]]
