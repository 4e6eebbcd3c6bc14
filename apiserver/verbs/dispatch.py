"""Chooses the verb for an authorised request for a resource, and converts failures to a Status."""

import logging
from collections.abc import Awaitable, Callable

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.resources import CustomKind, ResourceInfo
from apiserver.request.exchange import HttpExchange
from apiserver.request.metrics import deprecated
from apiserver.request.request_info import RequestInfo, Route
from apiserver.storage.store import store_error
from apiserver.verbs import (
    binding,
    component_status,
    connect,
    create,
    delete,
    eviction,
    get,
    patch,
    scale,
    update,
    watch,
)
from apiserver.verbs import list as listing
from apiserver.verbs.handler_context import HandlerContext
from component_base.rpc import RpcError

log = logging.getLogger(__name__)

Handler = Callable[[HandlerContext, HttpExchange, ResourceInfo], Awaitable[None]]


_VERBS: dict[str, Handler] = {
    "get": get.get,
    "list": listing.list_objects,
    "watch": watch.watch,
    "create": create.create,
    "update": update.update,
    "patch": patch.patch,
    "delete": delete.delete,
    "deletecollection": delete.delete_collection,
}
#: Their body is the whole parent; the kind's strategy says which fields they may change.
_PARTS = ("status", "ephemeralcontainers", "resize", "approval", "finalize")
_DEPRECATED = {
    "componentstatuses": "v1 ComponentStatus is deprecated in v1.19+",
    "endpoints": "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice",
}


def dispatch(core: HandlerContext, exchange: HttpExchange) -> Awaitable[None]:
    """Routes an authorized resource request to its verb handler. Raises StatusError."""
    route = exchange.request_head.route
    if route is not None and route.generation == core.catalog.generation:
        return route.handler(core, exchange, route.info)
    return _find(core, exchange)


async def _find(core: HandlerContext, exchange: HttpExchange) -> None:
    target = exchange.target
    info = core.catalog.find(target.group, target.version, target.resource)
    if info is None and not core.catalog.is_builtin_version(target.group, target.version):
        # Another apiserver may have just established the kind: read etcd's newest state.
        await core.feed.fresh()
        info = core.catalog.find(target.group, target.version, target.resource)
    if info is None:
        if target.group not in core.catalog.own_groups:
            await exchange.respond_not_found()
            return
        raise errors.path_not_found()
    if (deprecation := _DEPRECATED.get(info.group_resource)) is not None and _takes(info, exchange):
        exchange.warnings.append(deprecation)
        deprecated.add((target.group, target.version, target.resource, target.subresource))
    if not _exists(info, target):
        if info.custom is not None:
            await exchange.respond_not_found()
            return
        raise errors.path_not_found()
    if info.custom is not None:
        await custom(core, exchange, info, info.custom)
    if target.subresource:
        await subresource(core, exchange, info)
        return
    if target.name and info.verbs == ("create",):  # such virtual resources cannot be read by name
        raise errors.path_not_found()
    if not _takes(info, exchange):
        raise verb_not_allowed(info, target)
    if target.verb in (("create",) if target.name else ("update", "patch")):
        raise errors.method_not_allowed()
    if (info.plural, "") in core.answerers and target.verb == "create":
        await connect.create_virtual_resource(core, exchange, info)
        return
    if info.kind == "Binding" and not info.group and target.verb == "create":
        await binding.bind(core, exchange, info)
        return
    if info.kind == "ComponentStatus" and target.verb in ("get", "list"):
        await component_status.read(core, exchange, info)
        return
    handler = _VERBS.get(target.verb)
    if handler is None or target.verb not in info.verbs or not info.is_stored:
        raise verb_not_allowed(info, target)
    if info.namespaced and not target.namespace and target.verb not in ("list", "watch"):
        raise errors.method_not_allowed()
    if info.custom is None and deprecation is None:
        exchange.request_head.route = Route(core.catalog.generation, handler, info)
    await handler(core, exchange, info)


def _takes(info: ResourceInfo, exchange: HttpExchange) -> bool:
    """Whether the path accepts the HTTP method at all, whatever the resource supports."""
    if exchange.method == "HEAD":
        return info.custom is not None
    return exchange.method != "OPTIONS" and (exchange.target.verb != "watch" or exchange.method == "GET")


def verb_not_allowed(info: ResourceInfo, target: RequestInfo) -> StatusError:
    """The error for an unsupported verb; custom resources are named in it."""
    return errors.method_not_allowed(*((info.plural, info.group, target.verb) if info.custom is not None else ()))


def _exists(info: ResourceInfo, target: RequestInfo) -> bool:
    """Whether anything exists under the path for any method: the scope fits, and nothing follows a subresource."""
    if target.rest and target.subresource != "proxy":
        return False
    if info.plural == "namespaces" and not info.group:
        # A user with permissions within a namespace may read the namespace itself, but no others through it.
        return target.namespace == target.name or not target.namespace
    if not info.namespaced:
        return not target.namespace
    if target.namespace:
        return True
    if info.custom is not None:
        return target.verb in ("list", "watch")
    return target.verb in ("list", "watch", "deletecollection") or not target.name


async def custom(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo, definition: CustomKind) -> None:
    """Prepares a custom resource request: warns of deprecation and loads the cache. Raises StatusError 404."""
    target = exchange.target
    if target.subresource and info.subresource(target.subresource) is None:
        raise errors.not_found(info.plural, info.group, target.name)
    if definition.deprecation:
        exchange.warnings.append(definition.deprecation)
        deprecated.add((target.group, target.version, target.resource, target.subresource))
    # Conversion may fail or hang for one object, so requests for a single object or namespace can use etcd instead.
    needs_cache = ("watch",) if target.namespace else ("watch", "list", "deletecollection")
    if definition.convert is None or target.verb in needs_cache:
        await core.feed.prepared(info)


async def subresource(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    target = exchange.target
    if target.subresource == "proxy" or (info.plural, target.subresource) in core.connectors:
        await connect.connect(core, exchange, info)
        return
    known = info.subresource(target.subresource)
    if known is None:
        raise errors.path_not_found()
    if (info.plural, target.subresource) in core.answerers and target.verb == "create":
        await connect.create_virtual_resource(core, exchange, info)
        return
    if target.verb not in known.verbs or not _takes(info, exchange):
        raise verb_not_allowed(info, target)
    if known.name in _PARTS:
        exchange.has_tables = known.name == "status"
        handler = {"get": get.get, "update": update.update, "patch": patch.patch}[target.verb]
        await handler(core, exchange, info)
    elif known.name == "scale":
        await scale.handle(core, exchange, info)
    elif known.name == "binding":
        await binding.bind(core, exchange, info)
    elif known.name == "eviction":
        await eviction.evict(core, exchange, info, known)
    else:
        raise errors.path_not_found()


def to_status_error(error: BaseException, target: str) -> StatusError:
    """Converts any exception to the API's Status."""
    if isinstance(error, StatusError):
        return error
    if isinstance(error, RpcError):
        return store_error(error)
    if isinstance(error, TimeoutError):
        return errors.timeout("request did not complete within the allotted timeout")
    log.error("%s failed", target, exc_info=error)
    return errors.internal(f"{type(error).__name__}; the apiserver's log says more")
