"""The query parameters that the API's options allow."""

from typing import NamedTuple


class Parameter(NamedTuple):
    name: str
    type: str
    description: str
    location: str = "query"


def _table(text: str) -> tuple[Parameter, ...]:
    """Parses one parameter per line: name, type, description."""
    rows = (line.split(maxsplit=2) for line in text.strip().split("\n"))
    return tuple(Parameter(name, kind, description) for name, kind, description in rows)


PRETTY = Parameter("pretty", "string", "If 'true', the output is indented; browsers, curl and wget get that anyway.")
#: Parameters of lists that have no meaning when a collection is deleted.
WATCH_ONLY = frozenset(("watch", "allowWatchBookmarks"))
LIST = _table("""
allowWatchBookmarks boolean Whether a watch sends BOOKMARK events, which carry only a resourceVersion.
continue string The token of the previous page, with the same query otherwise. 410 if it has expired.
fieldSelector string Only objects whose fields have these values, such as metadata.name=web.
labelSelector string Only objects with these labels, such as app=web,tier in (front,back).
limit integer Maximum number of objects to return; use metadata.continue to get the next page.
resourceVersion string The resource version to serve the request from, or to start a watch at.
resourceVersionMatch string How resourceVersion is applied: Exact or NotOlderThan.
sendInitialEvents boolean Whether a watch begins with an ADDED event for each present object and a bookmark.
shardSelector string Only objects of one shard; not served yet.
timeoutSeconds integer How long the list or watch may take.
watch boolean A stream of changes in place of the list.
""")
CREATE = _table("""
dryRun string All: process the request without persisting it.
fieldManager string The name under which the written fields are owned, at most 128 printable characters.
fieldValidation string How to handle unknown and duplicate fields: Ignore, Warn (the default) or Strict.
""")
PATCH = (*CREATE, Parameter("force", "boolean", "Whether an apply takes over fields that others own."))
DELETE = _table("""
dryRun string All: process the request without persisting it.
gracePeriodSeconds integer Seconds before the object is deleted; 0 deletes it immediately.
ignoreStoreReadErrorWithClusterBreakingPotential boolean Whether to force-delete an unreadable object.
orphanDependents boolean Deprecated: use propagationPolicy.
propagationPolicy string How dependents are garbage-collected: Orphan, Background or Foreground.
""")
GET = _table("resourceVersion string The resource version to serve the request from.")
LOG = _table("""
container string The container to read logs from; optional if the pod has only one container.
follow boolean Whether to stream new log output.
insecureSkipTLSVerifyBackend boolean Whether to skip verifying the kubelet's serving certificate.
limitBytes integer Maximum number of bytes to return.
previous boolean The log of the container's previous run.
sinceSeconds integer Only logs newer than this many seconds.
stream string All, Stdout or Stderr.
tailLines integer Number of lines to return from the end of the log.
timestamps boolean Whether each line begins with its time.
""")
_ATTACH = _table("""
container string The container; may be left out where the pod has only one.
stderr boolean Whether the standard error is sent.
stdin boolean Whether the standard input is taken.
stdout boolean Whether the standard output is sent.
tty boolean Whether there is a terminal.
""")
_PROXY = _table("path string The URL path to request from the proxy target.")
CONNECT: dict[str, tuple[Parameter, ...]] = {
    "PodAttachOptions": _ATTACH,
    "PodExecOptions": (Parameter("command", "string", "The command, one parameter for each argument."), *_ATTACH),
    "PodPortForwardOptions": _table("ports integer The ports that are forwarded; needed by WebSockets."),
    "PodProxyOptions": _PROXY,
    "NodeProxyOptions": _PROXY,
    "ServiceProxyOptions": _PROXY,
}
