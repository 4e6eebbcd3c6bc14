"""The ports of simulated pods: a connection reaches a server of the test, or gets a static HTTP response."""

import errno
import os

from component_base.clock import Clock
from serving.http_server import HttpServer, small_app
from solo import pod_behavior
from solo.fake_nodes import FakeNodes
from solo.own_process import own_process_only

ADDRESS = "127.0.0.1"


class PodPorts:
    """Maps the ports of simulated pods to loopback ports."""

    def __init__(self, players: FakeNodes, clock: Clock) -> None:
        self._players = players
        self._clock = clock
        #: Static HTTP servers, by response body.
        self._pages: dict[str, HttpServer] = {}

    async def at(self, address: str, port: int) -> int:
        """Returns the loopback port that serves a pod IP and port. Raises OSError if nothing listens there."""
        return await self.of(self._players.at(address), port)

    async def of(self, pod: pod_behavior.Pod | None, port: int) -> int:
        found = self._players.script(pod).ports.get(port) if pod is not None else None
        if found is None:
            raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))
        if not isinstance(found, str):
            return found
        if found not in self._pages:
            body = found.encode()
            page = small_app(lambda path, client: (200, body, "text/plain; charset=utf-8"))
            server = HttpServer(own_process_only(page), ADDRESS, 0, clock=self._clock)
            await server.start()
            self._pages.setdefault(found, server)
        return self._pages[found].port
