"""The control-plane process behind envtest's `etcd` stub. It serves the API while the `kube-apiserver` stub runs.

It exits with `etcd`. When `kube-apiserver` exits, it saves the datastore in --data-dir and a new process takes over, so
that nothing of the old apiserver is left.
"""

import asyncio
import importlib
import os
import socket
from contextlib import suppress

from component_base.rng import system_rng
from etcd_raft.front import settings as etcd
from etcd_raft.front.monitoring import Monitoring
from etcd_raft.store.machine import StoreMachine
from solo.clock import ClusterClock
from solo.envtest.program import AGAIN, peer
from solo.memory_transport import ClusterLoop
from solo.quick_imports import Keeper
from solo.store import SingleMember, start_datastore


def run(program: socket.socket, keeper: Keeper) -> None:
    """Runs the control plane and never returns. `stub` is the connection from the `etcd` stub."""
    loop = ClusterLoop()
    asyncio.set_event_loop(loop)
    loop.run_until_complete(_run(loop, program, keeper))


async def _run(loop: ClusterLoop, program: socket.socket, keeper: Keeper) -> None:
    flags, (apiservers,) = receive_flags(program)
    settings = etcd.parse(["--allow-plaintext", *flags])  # Java's kube-api-test listens on all addresses
    os.umask(0o077)
    settings.data_dir.mkdir(parents=True, exist_ok=True)
    clock, machine, saved = ClusterClock(loop), StoreMachine(), settings.data_dir / "saved"
    if saved.exists():
        machine.restore([saved.read_bytes()])

    def end(*status: int) -> None:
        try:
            saved.write_bytes(b"".join(machine.snapshot()))
            program.send(bytes(status))
        finally:
            os.closerange(3, program.fileno())  # `etcd` ends when this connection does: the ports must be free by then
            os.closerange(program.fileno() + 1, 1 << 20)
            os._exit(0)

    loop.add_reader(program, end)
    store = start_datastore(loop, clock, system_rng(), machine)
    store.plain = Monitoring(SingleMember(machine), lambda: b"").answer
    for address in settings.listen_client:
        store.add_listener(address.target, settings.client_tls if address.is_tls else None)
    await store.start()
    # Meanwhile envtest learns that the store is healthy, and starts `kube-apiserver`.
    await asyncio.to_thread(importlib.import_module, "solo.envtest.cluster")
    from solo.envtest import cluster

    listener = socket.socket(fileno=apiservers)
    listener.setblocking(False)
    apiserver, _ = await loop.sock_accept(listener)
    while peer(apiserver)[1] != os.geteuid():
        apiserver, _ = await loop.sock_accept(listener)
    flags, _ = receive_flags(apiserver)
    try:
        await cluster.serve(settings.data_dir, clock, machine, flags, keeper.recall())
        keeper.end()
        await loop.sock_recv(apiserver, 1)
    except SystemExit:
        pass  # a flag was wrong, as standard error says
    end(AGAIN)


def receive_flags(program: socket.socket) -> tuple[list[str], list[int]]:
    """Returns the flags and extra file descriptors that a stub sends, and adopts the stub's stdout and stderr."""
    program.setblocking(True)  # it sends them at once
    message, descriptors, _, _ = socket.recv_fds(program, 1 << 17, 3)
    for own in (1, 2):
        os.dup2(number := descriptors.pop(0), own)
        os.close(number)
    with suppress(ConnectionError):  # it may have ended
        program.send(b"+")
    program.setblocking(False)
    return message.decode().split("\0"), descriptors
