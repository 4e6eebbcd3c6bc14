"""`migrate`: prints the Gateway and HTTPRoutes equivalent to Ingresses, and compares the responses of both."""

import asyncio
import re
from collections.abc import Iterator
from hashlib import sha256
from typing import Any

import click
import httpx

from apimachinery import Obj
from apimachinery.schema import type_of
from apimachinery.schema.nodes import DecodeError, DecodeReport
from kinds.resources import find_kind
from kinds.validation import validate_create
from skiff.ctl.command_line import CommandGroup
from skiff.ctl.failures import CommandError
from skiff.ctl.ingress_to_gateway import GROUP, SourceIngress, migrate
from skiff.ctl.manifests import load
from skiff.ctl.options import command
from skiff.ctl.printing.documents import to_yaml
from skiff.ctl.session import Session
from skiff.ctl.targets import list_if_allowed, list_objects, resolve

_TIMEOUT_SECONDS, _MAX_BODY = 10.0, 1 << 20
_HEADERS = "location", "content-type", "cache-control", "access-control-allow-origin"
migrate_command = CommandGroup("migrate", help="Convert objects to a newer API.")


@command("ingress ingresses ing", "files everywhere", migrate_command)
@click.argument("name", default="")
@click.option("--class", "gateway_class", default="skiff", help="GatewayClass of the Gateway.")
@click.option("--gateway", default="ingresses", help="Name of the Gateway.")
@click.option("--check", is_flag=True, help="Compare the responses of the Ingresses and the Gateway.")
async def ingress(session: Session, name: str, gateway_class: str, gateway: str, check: bool, **given: Any) -> int:
    """Convert Ingresses to a Gateway and HTTPRoutes, and print the manifests."""
    here = (session.flags.namespace or "default") if given["filename"] else session.namespace
    if given["filename"]:
        loaded = load(given["filename"], given["recursive"], given["kustomize"])
        objects = [_valid(*one, here) for one in loaded if one[1]["kind"] in ("Ingress", "Service")]
    else:
        (target,) = await resolve(session, ["ingresses.networking.k8s.io"], everywhere=given["everywhere"])
        objects = [
            *await list_objects(session, target),
            *(await list_if_allowed(session, "services", target.namespace) or ()),
        ]
    objects = [one for one in objects if one["kind"] == "Service" or name in ("", one["metadata"]["name"])]
    if not any(one["kind"] == "Ingress" for one in objects):
        raise CommandError(f"there is no Ingress {name}".rstrip())
    if check:
        front = await session.client.get(f"/apis/{GROUP}/v1/namespaces/{here}/gateways/{gateway}")
        return await compare([one for one in objects if one["kind"] == "Ingress"], front)
    documents, comments = migrate(objects, {"name": gateway, "namespace": here}, gateway_class)
    click.echo("".join(f"# {text}\n" for text in comments) + "---\n".join(map(to_yaml, documents)), nl=False)
    return 0


def _valid(source: str, obj: Obj, namespace: str) -> Obj:
    """Returns the decoded object with its namespace defaulted. Raises CommandError if the apiserver would reject it."""
    group, _, version = obj["apiVersion"].rpartition("/")
    info, type_ = find_kind(group, version, obj["kind"]), type_of(group, version, obj["kind"])
    if info is None or type_ is None:
        raise CommandError(
            f"{source}: {obj['kind']} has no version {obj['apiVersion']}; write it for networking.k8s.io/v1"
        )
    obj = {**obj, "metadata": {"namespace": namespace, **(obj.get("metadata") or {})}}
    try:
        obj = type_.decode(obj, None, DecodeReport())
    except DecodeError as error:
        raise CommandError(f"{source}: {error}") from None
    if obj["kind"] == "Ingress" and (found := validate_create(info, obj)):
        raise CommandError(f"{source}: {found[0]}")
    return obj


async def compare(ingresses: list[Obj], gateway: Obj) -> int:
    """Prints where the Gateway's responses differ from the Ingresses'. Returns 1 if any differ, otherwise 0."""
    new, different = ((gateway.get("status") or {}).get("addresses") or [{}])[0].get("value"), 0
    # Certificates are not compared. Each host needs its own connection, or the Gateway responds with 421 Misdirected
    # Request.
    limits = httpx.Limits(max_keepalive_connections=0)
    async with httpx.AsyncClient(verify=False, trust_env=False, timeout=_TIMEOUT_SECONDS, limits=limits) as client:
        for one in ingresses:
            at = (((one.get("status") or {}).get("loadBalancer") or {}).get("ingress") or [{}])[0]
            old = at.get("ip") or at.get("hostname")
            if not old or not new or old == new:
                text = f"Ingress {one['metadata']['name']} has address {old}, and the Gateway {new}"
                raise CommandError(f"{text}: each needs its own, as with `skiff up --load-balancer-pool`")
            for request in requests(one):
                before, after = await asyncio.gather(
                    *(fetch_response_summary(client, address, *request) for address in (old, new))
                )
                different += before != after
                for what in [what for what in before if before[what] != after[what]]:
                    click.echo(f"{'{}://{}{}'.format(*request)}: {what} {before[what]!r}, then {after[what]!r}")
    click.echo(f"{different or 'no'} responses differ")
    return int(different > 0)


def requests(ingress: Obj) -> Iterator[tuple[str, str, str]]:
    """Yields test requests (scheme, host, path) for an Ingress: each path, a child and a sibling of it, each host, and
    an unknown host.

    HTTPS is skipped for hosts without a certificate: an Ingress serves an untrusted default, and a Gateway does not
    respond.
    """
    source = SourceIngress(ingress)
    secure = {host for one in source.spec.get("tls") or () for host in one.get("hosts") or source.hosts}
    places = [(host, re.split(r"[][(){}|^$*\\]", path)[0].rstrip("/")) for (host, path, _), _ in source.paths()]
    for host, path in dict.fromkeys([*places, *((host, "") for host in ("", *source.hosts))]):
        for end in ("", "/below", "-beside") if path else ("/", "/below"):
            ways = ("http", "https") if {host, f"*.{host.partition('.')[2]}"} & secure else ("http",)
            yield from [(way, host.replace("*", "any") or "any.invalid", path + end) for way in ways]


async def fetch_response_summary(
    client: httpx.AsyncClient, address: str, scheme: str, host: str, path: str
) -> dict[str, str]:
    """Sends a GET and returns the status, body hash and headers to compare."""
    url = f"{scheme}://{f'[{address}]' if address.count(':') > 1 else address}{path}"
    more: Any = {"headers": {"Host": host, "Origin": "https://any.invalid"}, "extensions": {"sni_hostname": host}}
    try:
        async with asyncio.timeout(_TIMEOUT_SECONDS), client.stream("GET", url, **more) as found:
            body = await anext(found.aiter_bytes(_MAX_BODY), b"")
    except (httpx.HTTPError, TimeoutError) as error:
        return dict.fromkeys(("status", "body", *_HEADERS), "") | {"status": type(error).__name__}
    headers = {name: found.headers.get(name, "") for name in _HEADERS}
    return {"status": str(found.status_code), "body": sha256(body).hexdigest()[:12], **headers}
