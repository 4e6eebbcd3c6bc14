"""Protection against malicious web pages, as in etcd: --cors and --host-whitelist for plain HTTP clients."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from component_base.flags import FlagSet
from component_base.http2.plain import TEXT, NonGrpcRequest, NonGrpcResponse, PlainHandler

_CORS_HEADERS: Final = (
    ("Access-Control-Allow-Headers", "accept, content-type, authorization"),
    ("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"),
)


def add_flags(flags: FlagSet) -> None:
    flags.strings("cors", ["*"], "allowed origins for CORS (cross-origin resource sharing)")
    flags.strings("host-whitelist", ["*"], "allowed Host headers of HTTP requests without TLS")


@dataclass(frozen=True, slots=True)
class CorsPolicy:
    """The --cors and --host-whitelist allow lists. An empty list, or one with `*`, allows everything."""

    #: Origins whose pages may read the responses.
    origins: Sequence[str] = ()
    #: Host names allowed in requests without TLS; others may be DNS rebinding.
    hosts: Sequence[str] = ()

    def wrap(self, serve: PlainHandler) -> PlainHandler:
        async def guarded(request: NonGrpcRequest) -> NonGrpcResponse:
            name = request.headers.get("host", "").rpartition(":")[0] or request.headers.get("host", "")
            if not (request.is_tls or _is_allowed(self.hosts, name)):
                return NonGrpcResponse(421, TEXT, f"{name!r} is not in --host-whitelist; use TLS or add it\n".encode())
            response = NonGrpcResponse(200, TEXT, b"") if request.method == "OPTIONS" else await serve(request)
            origin = "*" if _is_allowed(self.origins, "*") else request.headers.get("origin", "")
            if not _is_allowed(self.origins, origin):
                return response
            return replace(
                response, headers=(*response.headers, *_CORS_HEADERS, ("Access-Control-Allow-Origin", origin))
            )

        return guarded


def _is_allowed(allow_list: Sequence[str], name: str) -> bool:
    return not allow_list or "*" in allow_list or name in allow_list
