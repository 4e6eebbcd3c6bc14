"""The interfaces between the apiserver's parts: authentication, authorization, admission and object access.

`authn/`, `authz/` and `admission/` know nothing of HTTP or etcd; `verbs/` does not know how tokens are verified or
rules evaluated.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping, MutableMapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from math import inf
from typing import Any, Protocol

from msgspec import Struct

from apimachinery import Obj
from apimachinery.errors import StatusError, not_found, tolerate
from apimachinery.resources import ResourceInfo
from apimachinery.user import ANONYMOUS as ANONYMOUS
from apimachinery.user import User as User

# -- Authentication


#: The apiserver's own identity, for objects that it creates at start and for its clean-up.
LOOPBACK = User("system:apiserver", ("system:masters", "system:authenticated"))


@dataclass(slots=True)
class Credentials:
    """All parts of a request that may prove its sender's identity.

    Header names are lower case. The values of a repeated header are joined by a newline, which no header value can
    contain (group names may contain commas). Only `cached_user` ever changes.
    """

    headers: Mapping[str, str]
    client_certificate: bytes | None = None  # DER; TLS has verified only that the client has the key
    websocket_token: str | None = None  # from a `base64url.bearer.authorization.k8s.io.…` subprotocol
    #: Intermediate certificates sent by the client, which may chain its own to a trusted CA.
    client_chain: tuple[bytes, ...] = ()
    #: The path in the URL: anonymous requests may be allowed for some paths only.
    path: str = ""
    #: The user these credentials belong to, and until when; saves work when a client sends them again on its
    #: connection.
    cached_user: tuple[User, float] | None = field(default=None, compare=False, repr=False)


class Authenticator(Protocol):
    async def authenticate(self, credentials: Credentials) -> User | None:
        """Returns the authenticated user, or None if no credentials apply. Raises StatusError 401 for invalid ones."""


# -- Authorisation


#: What `AuthorizationAttributes` and the `resourceAttributes` of a review both have, under the same names.
RESOURCE_FIELDS = ("namespace", "verb", "group", "version", "resource", "subresource", "name")


class AuthorizationAttributes(Struct, frozen=True):
    """Authorization attributes: which user wants to perform which verb on which resource or non-resource path."""

    user: User
    verb: str
    path: str = ""
    group: str = ""
    version: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""
    field_selector: str = ""
    label_selector: str = ""

    @property
    def is_path(self) -> bool:
        """Whether this is a non-resource request, such as `/healthz`.

        An empty `resource` alone does not tell: the default token audience is authorized as the resource "".
        """
        return not (self.resource or self.version)


class AccessDecision(Enum):
    ALLOW = "allow"
    DENY = "deny"
    NO_OPINION = "no opinion"


class AuthorizerError(StatusError):
    """An authorizer failed; `decision` is its fallback. The request gets 500 unless another one allows it."""

    def __init__(self, message: str, decision: AccessDecision = AccessDecision.NO_OPINION, reason: str = "") -> None:
        super().__init__(500, "InternalError", message)
        self.decision = decision
        self.reason = reason


class Authorizer(Protocol):
    async def authorize(self, attributes: AuthorizationAttributes) -> tuple[AccessDecision, str]:
        """Returns the authorization decision and a human-readable reason. Raises `AuthorizerError`."""


async def authorize_or_deny(authorizer: Authorizer, attributes: AuthorizationAttributes) -> tuple[AccessDecision, str]:
    """Checks an additional permission that a request needs, treating an authorizer error as "not allowed"."""
    try:
        return await authorizer.authorize(attributes)
    except AuthorizerError as error:
        return error.decision, error.reason or error.message


# -- Admission


class Operation(Enum):
    CREATE = "CREATE"
    UPDATE = "UPDATE"
    DELETE = "DELETE"
    CONNECT = "CONNECT"

    __hash__ = object.__hash__  # members are singletons; the hash of `Enum` is computed in Python, which is slow


class AdmissionRequest(Struct, eq=False):
    """A request as admission plugins see it. Mutators may change `obj` in place, never `old`; `obj` is
    None on DELETE.
    """

    operation: Operation
    info: ResourceInfo
    subresource: str
    namespace: str
    name: str
    obj: Obj | None
    old: Obj | None
    user: User
    dry_run: bool = False
    options: Mapping[str, Any] = {}
    warnings: list[str] = []
    #: The resource in the version that the client has used, if that can be another one than the version of `info`.
    requested: ResourceInfo | None = None
    #: Group, version and kind of `obj` if they are not those of `info`: Scale, Eviction, PodExecOptions.
    kind: tuple[str, str, str] | None = None
    #: A webhook has changed `obj`, so the mutating plugins before it run once more.
    changed: bool = False
    #: The mutating plugins run for the second time.
    is_reinvocation: bool = False
    #: State that plugins carry over to their reinvocation, keyed by plugin name.
    plugin_state: dict[str, Any] = {}
    #: Annotations that plugins add to the request's audit Event.
    annotations: dict[str, str] = {}
    #: The verb that was authorised: `operation` does not tell `patch` from `update`.
    verb: str = ""
    #: Seconds that the client waits for the response: a webhook need not work longer.
    timeout: float = inf

    @property
    def new(self) -> Obj:
        """The incoming object, asserted not to be None; for plugins that do not handle DELETE."""
        assert self.obj is not None
        return self.obj


class Admission:
    """The admission interface; this base class admits everything. Methods deny by raising StatusError, usually 403."""

    async def mutate(self, request: AdmissionRequest) -> None: ...

    async def validate(self, request: AdmissionRequest) -> None: ...


# -- Objects


class InternalObjectClient(Protocol):
    """Access to all stored objects for parts of the apiserver, without authentication, authorisation or admission.

    Reads return shared objects from the watch cache: never change them. Every failure is a StatusError, also when etcd
    does not respond; background tasks should catch it and retry.
    """

    def get(self, info: ResourceInfo, namespace: str, name: str) -> Obj | None: ...

    def list(self, info: ResourceInfo, namespace: str = "") -> Sequence[Obj]: ...

    def list_lazily(self, info: ResourceInfo, namespace: str) -> tuple[int, Iterator[Obj]]:
        """Returns the number of objects in a namespace and an iterator that decodes them lazily, safe to use across
        awaits.
        """
        return len(objects := self.list(info, namespace)), iter(objects)

    def list_by_label(self, info: ResourceInfo, namespace: str, label: str, value: str) -> Sequence[Obj]:
        """The objects of a namespace whose label has this value; found by an index."""

    def list_by_field(
        self, info: ResourceInfo, namespace: str, field: str, value: str, substrings: Sequence[str]
    ) -> Iterator[Obj]:
        """Yields objects whose selectable `field` equals `value`.

        Their JSON must also have one of `substrings` as a key or string. An empty namespace means all. Uses an index,
        and decodes lazily.
        """

    async def get_latest(self, info: ResourceInfo, namespace: str, name: str) -> Obj | None:
        """Reads an object from etcd with a linearizable read. Returns None if it does not exist."""

    async def find(self, info: ResourceInfo, namespace: str, name: str) -> Obj | None:
        """Returns an object from the watch cache or, since that may lag, from etcd. None if it does not exist."""
        return self.get(info, namespace, name) or await self.get_latest(info, namespace, name)

    async def get_or_raise(self, info: ResourceInfo, namespace: str, name: str, bypass_cache: bool = False) -> Obj:
        """Returns an object. Raises StatusError 404 if it does not exist."""
        found = await (self.get_latest if bypass_cache else self.find)(info, namespace, name)
        if found is None:
            raise not_found(info.plural, info.group, name)
        return found

    async def create(self, info: ResourceInfo, obj: Obj) -> Obj:
        """Fills uid, creationTimestamp and defaults, validates, stores. Raises StatusError (409 AlreadyExists)."""

    async def ensure(self, info: ResourceInfo, obj: Obj) -> None:
        """Creates the object unless there is one of its name."""
        metadata = obj["metadata"]
        if self.get(info, metadata.get("namespace", ""), metadata["name"]) is None:
            with tolerate("AlreadyExists"):
                await self.create(info, obj)

    async def update(self, info: ResourceInfo, namespace: str, name: str, change: Callable[[Obj], Obj | None]) -> Obj:
        """Updates an object, retrying on conflict. `change` gets a copy and returns the new object, or None to skip."""

    async def update_raw(
        self, info: ResourceInfo, namespace: str, name: str, change: Callable[[Obj], Obj | None]
    ) -> Obj:
        """Updates an object with the result of `change`, including its status, without defaulting or validation."""

    async def delete(self, info: ResourceInfo, namespace: str, name: str) -> None:
        """Deletes an object; does nothing if it does not exist."""

    def on_change(self, info: ResourceInfo, callback: Callable[[Obj | None, Obj | None], None]) -> None:
        """Calls `callback(old, new)` for every present object and then for every change, in order, on the event loop's
        thread.
        """

    async def wait_for_sync(self, info: ResourceInfo) -> None:
        """Returns when the cache of this built-in resource holds everything that was stored before the call."""

    async def wait_until_loaded(self, info: ResourceInfo) -> None:
        """Waits until the resource's watch cache is loaded. A custom resource's cache is empty on first use."""


# -- Requests that are not about stored objects

Scope = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[MutableMapping[str, Any]]]
Send = Callable[[MutableMapping[str, Any]], Awaitable[None]]


class SubresourceRequest(Struct, frozen=True):
    """An authenticated, authorised request for a subresource or virtual resource."""

    info: ResourceInfo
    subresource: str
    namespace: str
    name: str
    verb: str
    user: User
    query: Sequence[tuple[str, str]]
    headers: Mapping[str, str]
    #: For the response's headers.
    warnings: list[str] = []
    #: For the audit log.
    annotations: dict[str, str] = {}


class Connector(Protocol):
    """Handles pods/{log,exec,attach,portforward,proxy}, nodes/proxy or services/proxy, and sends the
    response itself.
    """

    async def __call__(self, call: SubresourceRequest, scope: Scope, receive: Receive, send: Send) -> None: ...


class VirtualResourceHandler(Protocol):
    """Handles a create-only virtual resource, such as TokenReview, the access reviews or serviceaccounts/token."""

    async def __call__(self, call: SubresourceRequest, body: Obj) -> Obj: ...
