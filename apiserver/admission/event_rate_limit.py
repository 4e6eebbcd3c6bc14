"""The EventRateLimit plugin, which rejects core Events with 429. Upstream: plugin/pkg/admission/eventratelimit.

Each apiserver process has its own token buckets.
"""

from typing import Annotated, Literal

from msgspec import Meta

from apimachinery.errors import StatusError
from apimachinery.fields import aggregate
from apiserver.admission.chain import Plugin
from apiserver.interfaces import AdmissionRequest
from component_base.token_buckets import TokenBuckets
from serving.config_file import StrictConfig, decode

DEFAULT_CACHE_SIZE = 4096


class EventLimit(StrictConfig, frozen=True):
    type: Literal["Server", "Namespace", "User", "SourceAndObject"]
    qps: Annotated[int, Meta(gt=0)]
    burst: Annotated[int, Meta(gt=0)]
    #: The number of token buckets; 0 means the default.
    cacheSize: Annotated[int, Meta(ge=0)] = 0


class EventRateLimitConfiguration(StrictConfig, frozen=True):
    apiVersion: str
    kind: str
    limits: Annotated[tuple[EventLimit, ...], Meta(min_length=1)]


class EventRateLimit(Plugin):
    """Limits the rate of Event writes per server, namespace, user, or source and object. Off by default."""

    handles = frozenset({("", "events")})
    enabled_by_default = False
    lacks_configuration = True

    def configure(self, data: bytes) -> None:
        config = decode(
            data, "Configuration", ("v1alpha1",), EventRateLimitConfiguration, "eventratelimit.admission.k8s.io"
        )
        self._limits = [
            (limit.type, TokenBuckets(limit.qps, limit.burst, limit.cacheSize or DEFAULT_CACHE_SIZE))
            for limit in config.limits
        ]
        self.lacks_configuration = False

    async def validate(self, request: AdmissionRequest) -> None:
        if request.dry_run:
            return
        keys = _bucket_keys(request)
        now = self._clock.monotonic()
        # Clients choose the keys, which may be as long as a request, so only their hashes are kept.
        exceeded = [type_ for type_, buckets in self._limits if not buckets.take(hash(keys[type_]), now)]
        if exceeded:
            message = aggregate(f"limit reached on type {type_} for key {keys[type_]}" for type_ in exceeded)
            raise StatusError(429, "TooManyRequests", f"Too many requests: {message}")


def _bucket_keys(request: AdmissionRequest) -> dict[str, str]:
    """Returns the key of the request's token bucket for each limit type."""
    source = request.new.get("source") or {}
    involved = request.new.get("involvedObject") or {}
    parts = [source.get(name) or "" for name in ("component", "host")]
    parts += [involved.get(name) or "" for name in ("kind", "namespace", "name", "uid", "apiVersion")]
    return {"Server": "", "Namespace": request.namespace, "User": request.user.name, "SourceAndObject": "".join(parts)}
