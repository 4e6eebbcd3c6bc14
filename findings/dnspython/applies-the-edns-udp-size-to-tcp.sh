#!/usr/bin/env bash
# dnspython 2.9.2: dns.query.send_tcp() raises TooBig for an answer of 2.5 KB, if the client said that it takes 1232 by UDP.
#
# Most resolvers send that number (EDNS, RFC 6891: it is about UDP). make_response() copies it, and each later use of the answer
# is bound to it, also over TCP, where 64 KB fit. So the client asks by UDP, hears that the answer is cut off, asks by
# TCP as it should, and gets none. Tests with short answers, or with a query without EDNS, pass. Send
# `answer.to_wire(max_size=65535)` instead.
#
# Seen: the same 150 addresses, sent in answer to a query without and with EDNS.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile dnspython==2.9.2 2>/dev/null
cat > answer.py <<'PY'
import socket

import dns.exception
import dns.message
import dns.query
import dns.rrset

addresses = [f"10.0.0.{host}" for host in range(1, 151)]
for name, options in (("without EDNS", {}), ("with EDNS", {"use_edns": 0, "payload": 1232})):
    answer = dns.message.make_response(dns.message.make_query("web.example.", "A", **options))
    answer.answer.append(dns.rrset.from_text_list("web.example.", 30, "IN", "A", addresses))
    server, client = socket.socketpair()
    with server, client:
        try:
            dns.query.send_tcp(server, answer)
            print(f"{name}: {len(dns.query.receive_tcp(client)[0].answer[0])} addresses")
        except dns.exception.TooBig:
            print(f"{name}: TooBig")
PY
seen=$(venv/bin/python answer.py)
echo "$seen"
[[ $seen == "without EDNS: 150 addresses"$'\n'"with EDNS: TooBig" ]]
