"""The reasons of `Ready=False` with which a node asks for no traffic, although it has not failed (decision 63).

Its pods' endpoints are then terminating, and it gets no taint that evicts them. Once its Lease has expired, it is
unreachable like any other node.
"""

#: From `skiff down`: the pods still run.
STOPPING = "NodeStopping"
#: From `skiff down`: the pods have stopped.
STOPPED = "NodeStopped"
#: From the kubelet: the node's proxies or its DNS server do not serve yet.
STARTING = "NodeStarting"
REASONS = frozenset({STOPPING, STOPPED, STARTING})
