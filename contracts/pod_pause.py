"""How a backup has the kubelet pause pods: one line of JSON each way, on a Unix socket that only root can open.

The pause ends when the connection closes or its time is up, so it cannot outlive a killed client.
"""

from typing import Annotated

import msgspec

#: In the kubelet's root directory.
SOCKET = "pause.sock"
MAX_SECONDS = 60.0


class PauseRequest(msgspec.Struct):
    pod_uids: list[str]
    #: With 0, the kubelet only returns the cgroups.
    seconds: Annotated[float, msgspec.Meta(ge=0, le=MAX_SECONDS)]


class PauseResponse(msgspec.Struct):
    #: The directories of the pods' freezer cgroups. Pods that do not run have none.
    cgroups: tuple[str, ...] = ()
    error: str = ""
