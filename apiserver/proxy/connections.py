"""Handlers of the streaming and proxy subresources.

`pods/exec`, `pods/attach` and `pods/portforward` connect the client to the pod's kubelet. `pods/proxy`,
`services/proxy` and `nodes/proxy` forward any request, including upgrades, to a port inside the cluster.
"""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from urllib.parse import urlencode

from apimachinery import Obj, errors
from apiserver.interfaces import Receive, Scope, Send, SubresourceRequest
from apiserver.proxy.forward import forward, upgrade
from apiserver.proxy.target import ProxyTarget, ProxyTargetResolver, ProxyTransport, choose_container
from apiserver.request.request_info import parse_bool_parameter

#: API option -> kubelet parameter
STREAM_OPTIONS = (("stdin", "input"), ("stdout", "output"), ("stderr", "error"), ("tty", "tty"))
MakePath = Callable[[SubresourceRequest, Obj], str]


async def proxy_stream(
    resolver: ProxyTargetResolver,
    transport: ProxyTransport,
    make_path: MakePath,
    call: SubresourceRequest,
    scope: Scope,
    receive: Receive,
    send: Send,
) -> None:
    """Proxies exec, attach or port-forward to the pod's kubelet. `make_path` returns the kubelet's path and query."""
    if scope["method"] not in ("GET", "POST"):
        raise errors.method_not_allowed()
    pod = await resolver.pod(call.namespace, call.name)
    path = make_path(call, pod)
    node = pod["spec"].get("nodeName")
    if not node:
        raise errors.bad_request(f"pod {call.name} does not have a host assigned")
    await upgrade(transport, replace(await resolver.kubelet(node), path=path), scope)


def container_path(call: SubresourceRequest, pod: Obj) -> str:
    """Returns the kubelet URL path and query for `exec` or `attach`; only `exec` has a command."""
    params = dict(reversed(call.query))
    container = choose_container(pod, params.get("container", ""))
    query = [
        (kubelet_param, "1") for option, kubelet_param in STREAM_OPTIONS if parse_bool_parameter(params.get(option))
    ]
    query += [(key, value) for key, value in call.query if key == "command" and call.subresource == "exec"]
    return f"/{call.subresource}/{call.namespace}/{call.name}/{container}?{urlencode(query)}"


def port_forward_path(call: SubresourceRequest, pod: Obj) -> str:
    ports = ",".join(value for key, value in call.query if key == "ports")
    path = f"/portForward/{call.namespace}/{call.name}"
    return f"{path}?{urlencode([('port', ports)])}" if ports else path


ResolveTarget = Callable[[SubresourceRequest], Awaitable[ProxyTarget]]


async def proxy_subresource(
    transport: ProxyTransport, find: ResolveTarget, call: SubresourceRequest, scope: Scope, receive: Receive, send: Send
) -> None:
    """Handles the `proxy` subresource of a pod, Service or node; `find` resolves the target."""
    target = await find(call)
    # The path is split as the client sent it: decoding and encoding changes some paths.
    raw = (scope.get("raw_path") or scope["path"].encode()).decode("latin-1").partition("?")[0]
    parts = raw.split("/")
    prefix_length = 8 if call.info.namespaced else 6  # parts up to and including "proxy"
    rest = parts[prefix_length:]
    prefix = "/".join(parts[:prefix_length])
    path = "/" + "/".join(rest) if rest else ""
    is_upgrade = scope.get("extensions", {}).get("skiff.upgrade") is not None
    if not path and not is_upgrade and scope["method"] in ("GET", "HEAD"):
        # On a page at `…/proxy`, relative links would lead out of the application; at `…/proxy/` they stay inside.
        headers = [(b"location", f"{prefix}/{_query(scope)}".encode("latin-1")), (b"content-length", b"0")]
        await send({"type": "http.response.start", "status": 301, "headers": headers})
        await send({"type": "http.response.body", "body": b""})
        return
    target = replace(target, path=(path or "/") + _query(scope))
    if is_upgrade:
        await upgrade(transport, target, scope)
    else:
        await forward(transport, target, scope, receive, send, prefix)


def _query(scope: Scope) -> str:
    query = scope.get("query_string", b"").decode("latin-1")
    return f"?{query}" if query else ""
