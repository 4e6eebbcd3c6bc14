"""Compares the throughput of the Ingress, with its log and metrics, with another checkout's. Needs root and wrk.

Both proxies run at once and take turns. CPU time counts HAProxy and the Python process that reads its log.
The target is 0.85 of commit f3b54ca88, which has no access log.
"""

import argparse
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

from component_base.processes import cpu_seconds
from tests.support.hosts.host import network_host
from tools.bench import ingress

TARGET = 0.85
THIS_CHECKOUT = Path(__file__).parents[2]
#: The arguments of `ingress.wrk`, with the offset of the port.
LOADS = {"HTTP": ("http", 0, ingress.HOST), "HTTPS": ("https", 1, ingress.HOST)}
USER_AGENT = "User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"
#: Runs in each checkout. It prints HAProxy's PID, and after a line of input the requests that the metrics have counted.
PROXY = """
import asyncio, os, pathlib, sys
from component_base.pki import CertificateAuthority, CertificateUsage
from tools.bench import ingress

async def main():
    pair = CertificateAuthority.create("bench").issue(ingress.HOST, dns=[ingress.HOST], usages=CertificateUsage.SERVER)
    routes = ingress.routes(10, int(sys.argv[2]), (pair.certificate + pair.key).decode())
    proxy, process, informers, secrets = ingress.http_proxy(pathlib.Path(sys.argv[1]), os.cpu_count())
    ingress.put_slice(informers, "application", ["127.0.0.1"], ingress.APPLICATION)
    metadata = {"name": "x", "namespace": "n", "annotations": {"skiff.dev/ingress": "bench/application"}}
    ingress.put(secrets, {"metadata": metadata, "data": ingress.encode_routes_secret(routes)})
    await proxy.sync()
    log = getattr(proxy, "access_log", None)
    reading = log and asyncio.create_task(log.run())
    print(process.pid, flush=True)
    await asyncio.to_thread(sys.stdin.readline)
    await asyncio.sleep(0.5)
    samples = log.store.metric_families()[0].text().splitlines() if log else []
    print(sum(int(sample.split()[-1]) for sample in samples if "application" in sample), flush=True)

asyncio.run(main())
"""


class Proxy:
    """A checkout's HAProxy, and the Python process that stands for its kube-proxy."""

    def __init__(self, checkout: Path, directory: Path, port: int, cleanup: ExitStack) -> None:
        command = [sys.executable, "-B", "-c", PROXY, str(directory / str(port)), str(port)]
        self._python = subprocess.Popen(command, cwd=checkout, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        cleanup.enter_context(self._python)
        assert self._python.stdout is not None
        self._haproxy = int(self._python.stdout.readline())
        cleanup.callback(os.kill, self._haproxy, signal.SIGTERM)
        self._port = port
        self.requests = 0

    def _cpu_seconds(self) -> float:
        return ingress.spent(self._haproxy) + cpu_seconds(self._python.pid)

    def measure(self, scheme: str, port_offset: int, host: str) -> tuple[float, float]:
        """Returns requests per second, and microseconds of CPU per request."""
        before = self._cpu_seconds()
        count, _, _ = ingress.wrk(f"{scheme}://127.0.0.1:{self._port + port_offset}/a/b?c", host, "-H", USER_AGENT)
        self.requests += count
        return count / ingress.SECONDS, (self._cpu_seconds() - before) / count * 1e6

    def finish(self) -> int:
        """Returns the number of requests in the metrics."""
        return int(self._python.communicate(b"\n")[0])


def compare(other_checkout: Path, rounds: int, cleanup: ExitStack) -> bool:
    """Prints the comparison, and returns whether it meets the target."""
    directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="bench-log-")))
    (directory / "application").write_text(ingress.APPLICATION_CONFIG)
    application = cleanup.enter_context(subprocess.Popen(["haproxy", "-f", directory / "application"]))
    cleanup.callback(application.terminate)
    this, other = Proxy(THIS_CHECKOUT, directory, 10280, cleanup), Proxy(other_checkout, directory, 10290, cleanup)
    print(f"{'':<8}{'a second':>10}{'other':>10}{'ratio':>8}{'CPU':>10}{'other':>10}{'other/CPU':>11}")
    ratios = []
    for name, load in LOADS.items():
        rows = []
        after = other.measure(*load)
        for _ in range(rounds):
            before, (rate, cpu), after = after, this.measure(*load), other.measure(*load)
            other_rate, other_cpu = map(statistics.mean, zip(before, after, strict=True))
            rows.append((rate, other_rate, rate / other_rate, cpu, other_cpu, other_cpu / cpu))
        rate, other_rate, ratio, cpu, other_cpu, cpu_ratio = map(statistics.median, zip(*rows, strict=True))
        ratios.append(ratio)
        rates = f"{rate:>10,.0f}{other_rate:>10,.0f}{ratio:>8.2f}"
        print(f"{name:<8}{rates}{cpu:>7.0f} µs{other_cpu:>7.0f} µs{cpu_ratio:>11.2f}", flush=True)
    other.finish()
    counted = this.finish()  # a few more, since wrk leaves out those in flight at its end
    print(f"the metrics have counted {counted:,} requests, and the client {this.requests:,}")
    return min(ratios) >= TARGET and counted >= 0.999 * this.requests


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", type=Path, help="directory with the other version's sources")
    parser.add_argument("--rounds", type=int, default=11)
    args = parser.parse_args()
    if shutil.which("wrk") is None:
        parser.error("wrk is missing: apt-get install wrk")
    if not (args.checkout / "tools/bench/ingress.py").exists():  # Python would fall back to the installed version
        parser.error(f"{args.checkout} is no checkout of skiff")
    with closing(network_host("bench-access-log")) as host, ExitStack() as cleanup:
        if not host.do(partial(compare, args.checkout, args.rounds, cleanup)):
            sys.exit(f"missed: at least {TARGET} of the other's throughput, with all requests counted")
