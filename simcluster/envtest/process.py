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
from etcd_raft.front.monitoring import MonitoringEndpoints
from etcd_raft.store.machine import StoreMachine
from simcluster.bytecode_cache import ImportCache
from simcluster.clock import ClusterClock
from simcluster.envtest.program import RESTART, peer_credentials
from simcluster.memory_transport import ForkableEventLoop
from simcluster.store import InMemoryEtcdMember, start_datastore


def run(stub: socket.socket, import_cache: ImportCache) -> None:
    """Runs the control plane and never returns. `stub` is the connection from the `etcd` stub."""
    loop = ForkableEventLoop()
    asyncio.set_event_loop(loop)
    loop.run_until_complete(_run(loop, stub, import_cache))


async def _run(loop: ForkableEventLoop, stub: socket.socket, import_cache: ImportCache) -> None:
    flags, (apiservers,) = receive_flags(stub)
    settings = etcd.parse(["--allow-plaintext", *flags])  # Java's kube-api-test listens on all addresses
    os.umask(0o077)
    settings.data_dir.mkdir(parents=True, exist_ok=True)
    clock = ClusterClock(loop)
    machine = StoreMachine()
    saved = settings.data_dir / "saved"
    if saved.exists():
        machine.restore([saved.read_bytes()])

    def save_and_exit(*status: int) -> None:
        try:
            saved.write_bytes(b"".join(machine.snapshot()))
            stub.send(bytes(status))
        finally:
            os.closerange(3, stub.fileno())  # `etcd` ends when this connection does: the ports must be free by then
            os.closerange(stub.fileno() + 1, 1 << 20)
            os._exit(0)

    loop.add_reader(stub, save_and_exit)
    store = start_datastore(loop, clock, system_rng(), machine)
    store.http_handler = MonitoringEndpoints(InMemoryEtcdMember(machine), lambda: b"").handle
    for address in settings.listen_client:
        store.add_listener(address.target, settings.client_tls if address.is_tls else None)
    await store.start()
    # Meanwhile envtest learns that the datastore is healthy, and starts `kube-apiserver`.
    await asyncio.to_thread(importlib.import_module, "simcluster.envtest.cluster")
    from simcluster.envtest import cluster

    listener = socket.socket(fileno=apiservers)
    listener.setblocking(False)
    apiserver, _ = await loop.sock_accept(listener)
    while peer_credentials(apiserver)[1] != os.geteuid():
        apiserver, _ = await loop.sock_accept(listener)
    flags, _ = receive_flags(apiserver)
    try:
        await cluster.serve(settings.data_dir, clock, machine, flags, import_cache.load_value())
        import_cache.uninstall()
        await loop.sock_recv(apiserver, 1)
    except SystemExit:
        pass  # a flag was wrong, as standard error says
    save_and_exit(RESTART)


def receive_flags(stub: socket.socket) -> tuple[list[str], list[int]]:
    """Receives and returns the command-line flags and extra file descriptors of envtest's stand-in `etcd` or
    `kube-apiserver` executable.

    `stub` is the socket connected to it. This process also takes over its stdout and stderr.
    """
    stub.setblocking(True)  # it sends them at once
    message, descriptors, _, _ = socket.recv_fds(stub, 1 << 17, 3)
    for std_fd in (1, 2):
        os.dup2(number := descriptors.pop(0), std_fd)
        os.close(number)
    with suppress(ConnectionError):  # it may have ended
        stub.send(b"+")
    stub.setblocking(False)
    return message.decode().split("\0"), descriptors
