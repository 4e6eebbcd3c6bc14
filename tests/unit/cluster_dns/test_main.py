"""The whole component, with an unreachable apiserver."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path

import dns.asyncquery
import dns.message
import dns.rcode
import yaml

from cluster_dns import __main__ as main
from tests.integration.ports import free_ports
from tests.support.waiting import SECONDS


async def test_without_an_apiserver_service_names_get_servfail(tmp_path: Path) -> None:
    """As after the restart of a node that has lost its control plane. Clients would cache a wrong NXDOMAIN."""
    port, metrics_port, closed_port = free_ports(3)
    cluster = {"name": "c", "cluster": {"server": f"http://127.0.0.1:{closed_port}"}}
    config = {"clusters": [cluster], "contexts": [{"name": "c", "context": {"cluster": "c"}}], "current-context": "c"}
    (tmp_path / "config").write_text(yaml.safe_dump(config))
    flags = f"--kubeconfig={tmp_path}/config", "--bind-address=127.0.0.1", f"--port={port}"
    values = main.flags().parse_or_raise([*flags, f"--metrics-bind-address=127.0.0.1:{metrics_port}"])
    stop = asyncio.Event()
    running = asyncio.create_task(main.serve(values, stop))

    async def rcode(name: str, record_type: str) -> int:
        while True:
            with suppress(OSError):  # it does not listen yet
                return (
                    await dns.asyncquery.tcp(dns.message.make_query(name, record_type), "127.0.0.1", port=port)
                ).rcode()
            await asyncio.sleep(0.01)

    async with asyncio.timeout(SECONDS):
        assert await rcode("cluster.local", "SOA") == dns.rcode.NOERROR
        assert await rcode("web.default.svc.cluster.local", "A") == dns.rcode.SERVFAIL
        stop.set()
        assert await running == 0
