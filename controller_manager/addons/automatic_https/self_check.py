"""Waits until the nodes' proxies serve an HTTP-01 challenge: the CA may reach any node, and it tries only once."""

import asyncio
from collections.abc import Collection

import httpx

from component_base.clock import Clock
from component_base.size_limits import SizeLimitExceededError, limited_client
from contracts.routes import AcmeHost

WAIT_SECONDS, REQUEST_SECONDS, POLL_SECONDS = 20.0, 2.0, 0.5
MAX_PROXIES = 100
MAX_BODY_BYTES = 4096


async def wait_until_served(challenge: AcmeHost, proxies: Collection[str], clock: Clock) -> str:
    """Polls the `proxies`, given as `ADDRESS:PORT`. Returns why a validation would certainly fail, or "".

    Unreachable proxies only delay the order, since the CA may reach nodes that the control plane cannot.
    """
    deadline = clock.monotonic() + WAIT_SECONDS
    served: dict[str, bool | None] = dict.fromkeys(sorted(proxies)[:MAX_PROXIES])
    async with limited_client(MAX_BODY_BYTES, trust_env=False, verify=False) as client:  # HTTP needs no CA bundle
        while (pending := [proxy for proxy in served if not served[proxy]]) and clock.monotonic() < deadline:
            await clock.sleep(POLL_SECONDS)
            results = await asyncio.gather(*(_is_served(client, proxy, challenge) for proxy in pending))
            served.update(zip(pending, results, strict=True))
    if all(result is False for result in served.values()):
        return "no ready node serves the HTTP-01 challenge; see `skiff logs kube_proxy`"
    return ""


async def _is_served(client: httpx.AsyncClient, proxy: str, challenge: AcmeHost) -> bool | None:
    """Returns None if the proxy does not respond."""
    expected = challenge.key_authorization.encode()
    # Without the host's name, early requests do not reach its application.
    url = f"http://{proxy}{challenge.challenge_path}"
    try:
        async with asyncio.timeout(REQUEST_SECONDS):
            return (await client.get(url)).content == expected
    except SizeLimitExceededError:
        return False
    except (httpx.HTTPError, TimeoutError):
        return None
