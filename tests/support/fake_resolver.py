"""An upstream DNS resolver for tests and benchmarks. It uses dnspython, so it shares no code with cluster_dns."""

import asyncio
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, closing
from typing import cast

import dns.message
import dns.rcode
import dns.rrset
from dns.message import Message

from tests.integration.ports import free_port


def response_to(query: Message, *records: str, rcode: int = 0) -> Message:
    """Builds a response from `NAME TTL TYPE DATA` lines. `@` is the queried name; SOAs go to the authority section."""
    response = dns.message.make_response(query, recursion_available=True)
    response.set_rcode(dns.rcode.Rcode(rcode))
    for record in records:
        name, ttl, record_type, data = record.split(maxsplit=3)
        rrset = dns.rrset.from_text(query.question[0].name if name == "@" else name, int(ttl), "IN", record_type, data)
        (response.authority if record_type == "SOA" else response.answer).append(rrset)
    return response


class FakeResolver(asyncio.DatagramProtocol):
    """Records queries, and sends the messages that `handler` returns, over UDP after `delay` seconds."""

    def __init__(self, address: str = "192.0.2.1", port: int = 0) -> None:
        self.port = port or free_port()
        self.queries: list[Message] = []
        self.source_ports: list[int] = []
        self.delay = 0.0
        self.handler: Callable[[Message], list[Message]]
        self.respond_with(f"@ 300 A {address}")

    def respond_with(self, *records: str, rcode: int = 0) -> None:
        self.handler = lambda query: [response_to(query, *records, rcode=rcode)]

    def count(self, name: str) -> int:
        """Returns how many queries for a name have arrived, including retransmissions."""
        return sum(query.question[0].name.to_text(omit_final_dot=True) == name for query in self.queries)

    @asynccontextmanager
    async def listen(self, address: str = "127.0.0.1") -> AsyncIterator["FakeResolver"]:
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_datagram_endpoint(lambda: self, local_addr=(address, self.port))
        with closing(transport), closing(await asyncio.start_server(self._serve_tcp, address, self.port)):
            yield self

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.DatagramTransport, transport)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self.queries.append(query := dns.message.from_wire(data))
        self.source_ports.append(addr[1])
        asyncio.get_running_loop().call_later(self.delay, self._send, self.handler(query), query.payload, addr)

    def _send(self, responses: list[Message], udp_size: int, addr: tuple[str, int]) -> None:
        for response in responses if not self.transport.is_closing() else ():
            self.transport.sendto(response.to_wire(max_size=max(512, udp_size), prefer_truncation=True), addr)

    async def _serve_tcp(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            size = int.from_bytes(await reader.readexactly(2))
            self.queries.append(query := dns.message.from_wire(await reader.readexactly(size)))
            for response in self.handler(query):
                writer.write(response.to_wire(max_size=65535, prepend_length=True))


async def _serve_port_53() -> None:
    """For a test's network namespace: listens on the addresses in the command line until it is terminated."""
    async with AsyncExitStack() as stack:
        for address in sys.argv[1:]:
            await stack.enter_async_context(FakeResolver(port=53).listen(address))
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(_serve_port_53())
