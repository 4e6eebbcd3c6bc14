"""Protection against malicious web pages, as in etcd: --cors and --host-whitelist for plain HTTP clients."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from component_base.flags import FlagSet
from component_base.http2.plain import TEXT, PlainRequest, PlainResponse, ServePlain

_ALLOWED: Final = (
    ("Access-Control-Allow-Headers", "accept, content-type, authorization"),
    ("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"),
)


def declare(flags: FlagSet) -> None:
    flags.strings("cors", ["*"], "allowed origins for CORS (cross-origin resource sharing)")
    flags.strings("host-whitelist", ["*"], "allowed Host headers of HTTP requests without TLS")


@dataclass(frozen=True, slots=True)
class CorsPolicy:
    """The --cors and --host-whitelist allow lists. An empty list, or one with `*`, allows everything."""

    #: Origins whose pages may read the responses.
    origins: Sequence[str] = ()
    #: Host names allowed in requests without TLS; others may be DNS rebinding.
    hosts: Sequence[str] = ()

    def guard(self, serve: ServePlain) -> ServePlain:
        async def guarded(request: PlainRequest) -> PlainResponse:
            name = request.headers.get("host", "").rpartition(":")[0] or request.headers.get("host", "")
            if not (request.is_tls or _names(self.hosts, name)):
                return PlainResponse(421, TEXT, f"{name!r} is not in --host-whitelist; use TLS or add it\n".encode())
            response = PlainResponse(200, TEXT, b"") if request.method == "OPTIONS" else await serve(request)
            origin = "*" if _names(self.origins, "*") else request.headers.get("origin", "")
            if not _names(self.origins, origin):
                return response
            return replace(response, headers=(*response.headers, *_ALLOWED, ("Access-Control-Allow-Origin", origin)))

        return guarded


def _names(listed: Sequence[str], name: str) -> bool:
    return not listed or "*" in listed or name in listed
