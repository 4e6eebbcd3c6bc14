"""`python -m apiserver`: builds the apiserver from its flags and serves until SIGTERM."""

import gc

from component_base.listening.listener import listen

# Imported modules are long-lived, and requests create few reference cycles. With Python's GC threshold of 700,
# collection would take 20% of startup; with 10,000, 5% of the time in a 5000-node cluster.
gc.set_threshold(50_000)

import asyncio
import os
import sys
from pathlib import Path
from socket import socket

from msgspec.structs import replace

from apiserver import options, workers
from apiserver.assembly import ServerComponents
from apiserver.authn.options import client_ca_files
from apiserver.workers import Worker
from component_base import event_loop_metrics, logs
from component_base.clock import SystemClock
from component_base.flags import fail
from component_base.hosts import authority
from component_base.linux import memory_file
from component_base.polling import Polling, has_cpu_to_spare
from component_base.tasks import first_of, run_service, run_until, spawn
from serving import component_flags
from serving.http_server import HttpsServer

#: Grace period for clients with open watches before the process exits.
STOP_SECONDS = 2.0
#: The same for an additional worker that is scaled down, which may carry exec sessions. A second signal stops it.
WORKER_DRAIN_SECONDS = 4 * 3600.0


async def serve(chosen: options.Options, worker: Worker, most: int, stop: asyncio.Event) -> int:
    """Runs one worker process until `stop` is set, and returns its exit code.

    `max_workers` is the maximum number of workers, including the first, which starts the others.
    """
    clock = SystemClock()
    try:
        if chosen.values["check"]:
            ServerComponents(chosen, clock)
            return 0
        assembly = ServerComponents(chosen, clock, worker)
    except (ValueError, OSError) as error:
        fail(options.PROGRAM, str(error))
    values, address = chosen.values, chosen.values["bind-address"]
    server = HttpsServer(
        assembly.app,
        address,
        chosen.port,
        Path(values["tls-cert-file"]),
        Path(values["tls-private-key-file"]),
        [Path(file) for file in client_ca_files(values)],
        clock=clock,
        any_certificate=True,
        handshakes=component_flags.handshakes(values),
        streams=component_flags.streams(values),
        by_name=options.certificates_by_name(values["tls-sni-cert-key"]),
        security="; ".join(values["strict-transport-security-directives"]),
        polling=Polling(clock.monotonic) if has_cpu_to_spare() else None,
    )
    server.state.leaving_chance = values["goaway-chance"]
    background = [*assembly.start(), spawn(event_loop_metrics.watch_loop(clock), "watch the event loop")]
    event_loop_metrics.watch_collector(clock)
    keeping = spawn(stop.wait(), "wait for the end")
    await run_until(stop, assembly.loaded())
    if not stop.is_set():
        try:
            listener = listen(address, chosen.port) if worker.is_first else socket(fileno=worker.listener)
            await server.start(listener)
        except OSError as error:
            fail(options.PROGRAM, str(error))
        answering = None if worker.is_alone else spawn(workers.serve_worker_metrics(worker), "metrics for workers")
        spawn(assembly.bootstrap(server.port), "bootstrap")
        await first_of(stop.wait(), assembly.ready.wait())
        if not stop.is_set():
            gc.freeze()
            which = "" if worker.is_alone else f" (worker {worker.index})"
            sys.stdout.write(f"apiserver: serving https://{authority(chosen.address, server.port)}{which}\n")
            sys.stdout.flush()
            if not worker.is_alone:
                background.append(spawn(run_until(stop, workers.balance(worker, server.state)), "balance workers"))
            if worker.is_first and not worker.is_alone:
                others = workers.WorkerPool(replace(worker, listener=listener.fileno()), most, clock)
                background.append(keeping := spawn(run_until(stop, others.keep()), "keep workers"))
        await stop.wait()
        if answering is not None:  # a new worker may reuse this index before this one has drained
            answering.cancel()
        await assembly.stopping()
        await clock.sleep(values["shutdown-delay-duration"])
        assembly.end_watches()
        leaves = not worker.is_first and os.getppid() == worker.parent
        await server.stop(WORKER_DRAIN_SECONDS if leaves else STOP_SECONDS)
        await asyncio.wait([keeping], timeout=STOP_SECONDS)
    for task in background:
        task.cancel()
    await asyncio.wait(background)
    await assembly.close()
    return 0


def main() -> int:
    chosen = options.parse()
    if not chosen.values["check"]:
        logs.setup("apiserver", chosen.values["v"], chosen.values["logging-format"])
    most = max(chosen.values["workers"], chosen.values["most-workers"] or len(os.sched_getaffinity(0)))
    if (worker := workers.worker_from_environment()) is not None or most == 1:
        return run_service(lambda stop: serve(chosen, worker or Worker(), most, stop))
    first = Worker(0, chosen.values["workers"], workers.open_mailboxes(most), memory_file())
    return run_service(lambda stop: serve(chosen, first, most, stop))


if __name__ == "__main__":
    sys.exit(main())
