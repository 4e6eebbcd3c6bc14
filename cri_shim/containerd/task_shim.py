"""Asks a containerd-shim directly for the exit of its container, which also works while containerd is down.

Since 1.7, a starting containerd deletes the tasks that have exited meanwhile. A containerd-shim without other
containers then exits before it can report the exit code. The protocol is ttrpc (containerd/ttrpc, PROTOCOL.md).
"""

import asyncio
import hashlib
import struct
from contextlib import closing

from component_base.rpc import Code
from skiff_pb.containerd import containerd_pb2 as pb

#: Fixed in containerd, as are the names in it (its runtime/v2/shim/util_unix.go).
SOCKET_DIRECTORY = "/run/containerd/s"
#: The task service of containerd 1 and 2.
_SERVICES = ("containerd.task.v2.Task", "containerd.task.v3.Task")
#: A message's length, stream ID, type and flags.
_HEADER = struct.Struct(">IIBB")
_REQUEST = 1


async def wait_for_exit(containerd_socket: str, namespace: str, container_id: str) -> pb.WaitResponse | None:
    """Waits until a container exits. Returns None if it has no containerd-shim of its own, or that fails."""
    name = hashlib.sha256(f"{containerd_socket}/{namespace}/{container_id}".encode()).hexdigest()
    payload = pb.ProcessId(container_id=container_id).SerializeToString()
    try:
        reader, writer = await asyncio.open_unix_connection(f"{SOCKET_DIRECTORY}/{name}")
        with closing(writer):
            for number, service in enumerate(_SERVICES):
                request = pb.TtrpcRequest(service=service, method="Wait", payload=payload).SerializeToString()
                writer.write(_HEADER.pack(len(request), 2 * number + 1, _REQUEST, 0) + request)
                length = _HEADER.unpack(await reader.readexactly(_HEADER.size))[0]
                response = pb.TtrpcResponse.FromString(await reader.readexactly(length))
                if response.status.code == Code.OK:
                    return pb.WaitResponse.FromString(response.payload)
    except (OSError, EOFError):
        pass
    return None
