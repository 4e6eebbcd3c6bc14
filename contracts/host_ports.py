"""The Node annotations through which the load balancer controller asks a kubelet whether a host port is free.

There is an annotation such as `port.skiff.dev/tcp-80` for each port that a LoadBalancer Service needs. The controller
writes a request and the kubelet replaces it with its response, which stays until no Service needs the port.
"""

import re
from collections.abc import Mapping

PREFIX = "port.skiff.dev/"
CHECK_REQUEST = "is it free?"
FREE = "free"
_USED = "used by "
#: Limits the length of a response, so that many fit into a Node's annotations.
MAX_RESPONSE_LENGTH = 128

#: Protocol in lower case, and number.
Port = tuple[str, int]
_NAME = re.compile(r"(tcp|udp|sctp)-([1-9][0-9]{0,4})")


def annotation_key(port: Port) -> str:
    return f"{PREFIX}{port[0]}-{port[1]}"


def parse_annotations(annotations: Mapping[str, str]) -> dict[Port, str]:
    """Returns the port check requests and responses among a Node's annotations, by port."""
    by_port = {}
    for key, text in annotations.items():
        if key.startswith(PREFIX) and (match := _NAME.fullmatch(key.removeprefix(PREFIX))):
            by_port[match[1], int(match[2])] = text
    return by_port


def format_response(holder: str) -> str:
    """Formats the kubelet's response to a port check. `holder` is the process using the port, or "" if it is free."""
    text = _USED + holder
    return (text if len(text) <= MAX_RESPONSE_LENGTH else f"{text[: MAX_RESPONSE_LENGTH - 1]}…") if holder else FREE


def parse_holder(value: str) -> str:
    """Returns the process named in a port check annotation; "" if the port is free or the check is pending."""
    return value[:MAX_RESPONSE_LENGTH].removeprefix(_USED) if value.startswith(_USED) else ""
