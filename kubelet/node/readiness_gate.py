"""Keeps a returning node NotReady until its proxies and DNS server can serve the traffic that Ready attracts."""

import logging
from collections.abc import Sequence
from urllib.parse import urlsplit

from component_base.clock import Clock
from kubelet.pod import Container, HTTPGetAction
from kubelet.prober.probes import ProbeTarget, check_http

log = logging.getLogger(__name__)
#: One broken component must not keep all of the node's pods out of service.
TIMEOUT_SECONDS = 45.0
PROBE_SECONDS = 2.0


class ReadinessGate:
    """Waits until each of some HTTP URLs has succeeded once. A new gate is open."""

    def __init__(self, urls: Sequence[str], clock: Clock) -> None:
        self._urls = urls
        self._clock = clock
        self._deadline = 0.0
        #: The URLs that the node still waits for.
        self.pending: Sequence[str] = ()

    def close(self) -> None:
        self.pending = self._urls
        self._deadline = self._clock.monotonic() + TIMEOUT_SECONDS

    async def probe(self) -> None:
        """Updates `pending`."""
        self.pending = [url for url in self.pending if not await _succeeds(url)]
        if self.pending and self._clock.monotonic() >= self._deadline:
            log.warning("the node's readiness no longer waits for %s", ", ".join(self.pending))
            self.pending = ()


async def _succeeds(url: str) -> bool:
    try:
        parts = urlsplit(url)
        action = HTTPGetAction(port=parts.port or 80, path=parts.path)
    except ValueError:
        return False
    target = ProbeTarget("", Container(name=""), parts.hostname or "")
    return bool((await check_http(action, target, PROBE_SECONDS)).ok)
