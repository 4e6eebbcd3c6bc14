"""Announces new pods to kube_proxy, which responds when the NetworkPolicies for their addresses are in force."""

import asyncio
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

import msgspec

from component_base.clock import Clock
from kinds.networking.pod_address import from_pod
from kubelet.pod import Pod

#: kube_proxy may be starting, or may be waiting for the apiserver.
TIMEOUT_SECONDS = 10.0
RETRY_SECONDS = 0.2
#: The number of pods that are cached; announcing a pod twice is harmless.
CACHE_SIZE = 1000


class NetworkPolicyTimeoutError(Exception):
    """Raised when kube-proxy does not confirm in time that a new pod's NetworkPolicies are enforced.

    The pod's containers must not start yet.
    """


class NetworkPolicyGate:
    def __init__(self, path: Path | None, node_name: str, clock: Clock) -> None:
        """Without `path` the gate is disabled: another component enforces NetworkPolicies and watches pods itself."""
        self._path = path
        self._node_name = node_name
        self._clock = clock
        #: IDs of confirmed sandboxes, newest last.
        self._confirmed: dict[str, None] = {}

    async def wait_for_policies(self, pod: Pod, sandbox_id: str, addresses: Sequence[str]) -> bool:
        """Waits until kube-proxy enforces a new pod's NetworkPolicies, and returns whether the cluster has any
        NetworkPolicies.

        Returns False at once if kube-proxy has already confirmed this sandbox. Raises `NetworkPolicyTimeoutError` if it
        does not respond in time.
        """
        if self._path is None or sandbox_id in self._confirmed:
            return False
        pod_with_ips = {**msgspec.to_builtins(pod), "status": {"podIPs": [{"ip": ip} for ip in addresses]}}
        request = msgspec.json.encode({**from_pod(pod_with_ips), "nodeName": self._node_name}) + b"\n"
        deadline = self._clock.monotonic() + TIMEOUT_SECONDS
        while "policies" not in (reply := await _request(self._path, request)):
            if self._clock.monotonic() >= deadline:
                message = f"kube_proxy does not confirm the pod's NetworkPolicies at {self._path}"
                raise NetworkPolicyTimeoutError(f"{message}: {reply.get('error')}")
            await self._clock.sleep(RETRY_SECONDS)
        self._confirmed[sandbox_id] = None
        if len(self._confirmed) > CACHE_SIZE:
            del self._confirmed[next(iter(self._confirmed))]
        return bool(reply["policies"])


async def _request(path: Path, request: bytes) -> dict[str, Any]:
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            reader, writer = await asyncio.open_unix_connection(path)
            with closing(writer):
                writer.write(request)
                return msgspec.json.decode(await reader.readline(), type=dict[str, Any])
    except (OSError, TimeoutError, msgspec.DecodeError) as error:
        return {"error": str(error) or "timed out"}
