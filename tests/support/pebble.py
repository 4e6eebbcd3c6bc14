"""Runs pebble, the ACME server for tests from Let's Encrypt, with real HTTP-01 validation."""

import json
import os
import subprocess
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Self

from component_base.pki import CertificateAuthority, CertificateUsage
from tests.integration.ports import free_ports
from tests.support.waiting import eventually

#: Resolves every name to one address. Depending on its version, pebble queries by UDP or TCP.
_DNS_SERVER = """
import socket, sys, threading
import dns.message, dns.query, dns.rrset

def respond(query):
    response = dns.message.make_response(query)
    if query.question[0].rdtype == 1:
        response.answer.append(dns.rrset.from_text(query.question[0].name, 0, "IN", "A", sys.argv[2]))
    return response

def serve_tcp():
    while True:
        with tcp.accept()[0] as connection:
            dns.query.send_tcp(connection, respond(dns.query.receive_tcp(connection)[0]))

tcp = socket.create_server(("127.0.0.1", int(sys.argv[1])))
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(tcp.getsockname())
threading.Thread(target=serve_tcp).start()
print(flush=True)
while True:
    query, _, client = dns.query.receive_udp(udp)
    dns.query.send_udp(udp, respond(query), client)
"""


class Pebble(ExitStack):
    """A CA on `address` that runs during a `with` block, and validates every name at `resolve_to`:`http_port`.

    `prefix` is the command that enters its network namespace. `lifetime` is that of certificates, in seconds.
    With `dns_server`, as `ADDRESS:PORT`, names are looked up there instead.
    """

    def __init__(
        self,
        directory: Path,
        address: str = "127.0.0.1",
        resolve_to: str = "127.0.0.1",
        prefix: Sequence[str] = (),
        http_port: int = 80,
        lifetime: int = 90 * 86400,
        dns_server: str = "",
    ) -> None:
        super().__init__()
        port, management_port, self._dns_port = free_ports(3)
        self._dns_server = dns_server or f"127.0.0.1:{self._dns_port}"
        self._prefix = prefix
        self._resolve_to = resolve_to
        self._root_url = f"https://{address}:{management_port}/roots/0"
        #: For --acme-server and --acme-ca-file.
        self.directory_url = f"https://{address}:{port}/dir"
        self.ca_file = directory / "pebble-ca.crt"
        #: Verifies the certificates that it issues.
        self.root_file = directory / "pebble-root.crt"
        self.log_file = directory / "pebble.log"
        self._config_file = directory / "pebble.json"
        directory.mkdir(parents=True, exist_ok=True)
        ca = CertificateAuthority.create("pebble's API")
        pair = ca.issue("pebble", ips=[address], usages=CertificateUsage.SERVER)
        self.ca_file.write_bytes(ca.certificate_pem)
        serving = directory / "pebble.pem"
        serving.write_bytes(pair.certificate + pair.key)
        config = {
            "listenAddress": f"{address}:{port}",
            "managementListenAddress": f"{address}:{management_port}",
            "certificate": str(serving),
            "privateKey": str(serving),
            "httpPort": http_port,
            "certificateValidityPeriod": lifetime,
            "profiles": {"default": {"description": "since pebble 2.7", "validityPeriod": lifetime}},
        }
        self._config_file.write_text(json.dumps({"pebble": config}))

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            command = [*self._prefix, sys.executable, "-c", _DNS_SERVER, str(self._dns_port), self._resolve_to]
            resolver = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
            stack.callback(resolver.kill)
            command = [
                *self._prefix,
                "pebble",
                f"-config={self._config_file}",
                f"-dnsserver={self._dns_server}",
            ]
            environment = {"PATH": os.environ["PATH"], "PEBBLE_VA_NOSLEEP": "1", "PEBBLE_AUTHZREUSE": "0"}
            log = stack.enter_context(self.log_file.open("w"))
            server = stack.enter_context(subprocess.Popen(command, env=environment, stdout=log, stderr=log))
            stack.callback(server.kill)
            assert resolver.stdout is not None
            assert resolver.stdout.readline(), "the DNS server did not start"
            fetch = [*self._prefix, "curl", "-sf", "--noproxy", "*", "--cacert", str(self.ca_file), self._root_url]
            self.root_file.write_bytes(eventually(lambda: subprocess.run(fetch, capture_output=True).stdout))
            self.enter_context(stack.pop_all())
        return self

    @property
    def flags(self) -> list[str]:
        """The flags of `skiff up` that use this CA."""
        return [
            "--acme-email=admin@example.com",
            f"--acme-server={self.directory_url}",
            f"--acme-ca-file={self.ca_file}",
        ]

    @property
    def orders(self) -> int:
        return self.log_file.read_text().count("Added order")
