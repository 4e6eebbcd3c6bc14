#!/usr/bin/env bash
# dnslib 0.9.26: in a zone file of example.com, an SRV record for the host "etcd0" points to "etcd0.", not to etcd0.example.com.
#
# In a zone file, a name without a dot at the end belongs to the zone. The package completes such names in CNAME, MX and NS records, but
# takes them as they are in SRV records. Small name servers for tests and labs are made with it, and it has one itself. With SRV records
# etcd, Kerberos, SIP and Minecraft find their servers. The clients get an answer, then ask for a name that doesn't exist anywhere, and
# blame the network. Write the full name, with the dot, for SRV.
#
# Seen: where four records point to, by dnslib's own server for zone files and by dnspython 2.9.2.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q dnslib==0.9.26 dnspython==2.9.2 2>/dev/null
cat > ask.py <<'PY'
import dns.zone
from dnslib import DNSRecord
from dnslib.zoneresolver import ZoneResolver

ZONE = """$ORIGIN example.com.
$TTL 300
@ SOA ns1 admin 1 7200 900 1209600 300
@ NS ns1
@ MX 10 mail
www CNAME web
_etcd-server._tcp SRV 0 0 2380 etcd0
"""
resolver = ZoneResolver(ZONE)
zone = dns.zone.from_text(ZONE, relativize=False)
for name, kind in (("", "NS"), ("", "MX"), ("www.", "CNAME"), ("_etcd-server._tcp.", "SRV")):
    name += "example.com."
    answer = resolver.resolve(DNSRecord.question(name, kind), None).rr[0].rdata
    print(f"{kind}: dnslib {str(answer).split()[-1]}, dnspython {zone.get_rdataset(name, kind)[0].to_text().split()[-1]}")
PY
seen=$(venv/bin/python ask.py)
echo "$seen"
[[ $seen == "NS: dnslib ns1.example.com., dnspython ns1.example.com.
MX: dnslib mail.example.com., dnspython mail.example.com.
CNAME: dnslib web.example.com., dnspython web.example.com.
SRV: dnslib etcd0., dnspython etcd0.example.com." ]]
