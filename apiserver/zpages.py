"""Serves `/flagz` and `/statusz`: the apiserver's flags, version and uptime (KEP-4828, KEP-4827)."""

from collections.abc import Awaitable, Callable
from functools import partial

import orjson

from apimachinery import RELEASE, Obj, errors, features, timestamps
from apiserver.request.exchange import TEXT, HttpExchange, as_yaml
from apiserver.request.request_info import JSON, YAML, parse_accept
from component_base.clock import Clock
from component_base.flags import FlagValues, format_value

#: The diagnostic endpoints that `/statusz` lists.
PATHS = ("/flagz", "/healthz", "/livez", "/logs", "/metrics", "/readyz", "/statusz", "/version")


def handlers(flags: FlagValues, clock: Clock) -> dict[str, Callable[[HttpExchange], Awaitable[None]]]:
    """Returns the handlers of `/flagz` and `/statusz`, keyed by path."""
    started = clock.now()
    texts = {"flags": {name: format_value(value, flags.kinds.get(name, "")) for name, value in sorted(flags.items())}}

    def status() -> Obj:
        versions = {
            "goVersion": "",
            "binaryVersion": f"{RELEASE}.0",
            "emulationVersion": features.version(),
            "paths": PATHS,
        }
        return {"startTime": timestamps.format(started), "uptimeSeconds": int(clock.now() - started), **versions}

    return {"/flagz": partial(_respond, "Flagz", lambda: texts), "/statusz": partial(_respond, "Statusz", status)}


async def _respond(kind: str, get_fields: Callable[[], Obj], exchange: HttpExchange) -> None:
    media, version = _negotiate(exchange.headers.get("accept", "").replace("\n", ","), kind)
    fields = get_fields()
    page = kind.lower()
    if not version:
        lines = "".join(f"{name}={format_value(value)}\n" for name, value in fields.get("flags", fields).items())
        hint = f"Human-readable output. For machine-readable output, accept {JSON};g=config.k8s.io;v=v1beta1;as={kind}."
        await exchange.respond(200, f"\napiserver {page}\n{hint}\n\n{lines}".encode(), TEXT)
        return
    if version == "v1alpha1":
        exchange.warnings.append(f"This version of the {page} endpoint is deprecated. Please use a newer version.")
    head = {"kind": kind, "apiVersion": f"config.k8s.io/{version}", "metadata": {"name": "apiserver"}}
    data = orjson.dumps(head | fields, option=orjson.OPT_APPEND_NEWLINE)
    content_type = f"{media};g=config.k8s.io;v={version};as={kind}"
    await exchange.respond(200, as_yaml(data) if media == YAML else data, content_type)


def _negotiate(accept: str, kind: str) -> tuple[str, str]:
    """Media type and version; only text has no version. Raises StatusError 406."""
    for media, _, parameters in parse_accept(accept or "*/*"):
        if (parameters.get("g"), parameters.get("as")) == ("config.k8s.io", kind) and parameters.get("v") in (
            "v1beta1",
            "v1alpha1",
        ):
            if media in (JSON, YAML, "application/*", "*/*"):
                return YAML if media == YAML else JSON, parameters["v"]
        elif not parameters.keys() & {"g", "v", "as"} and media in ("text/plain", "text/*", "*/*"):
            return TEXT, ""
    raise errors.not_acceptable((JSON, YAML, "text/plain"))
