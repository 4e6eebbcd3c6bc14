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
from skiff.ctl.ingress_to_gateway import GROUP, SourceIngress, migrate
from skiff.ctl.manifest_loader import load
from skiff.ctl.options import command
from skiff.ctl.printing.yaml_json import to_yaml
from skiff.ctl.session import Session
from skiff.ctl.targets import list_if_allowed, list_objects, resolve
from skiff.errors import CommandError

_TIMEOUT_SECONDS, _MAX_BODY = 10.0, 1 << 20
_HEADERS = "location", "content-type", "cache-control", "access-control-allow-origin"
migrate_command = CommandGroup("migrate", help="Convert objects to a newer API.")


@command("ingress ingresses ing", "files everywhere", migrate_command)
@click.argument("name", default="")
@click.option("--class", "gateway_class", default="skiff", help="GatewayClass of the Gateway.")
@click.option("--gateway", default="ingresses", help="Name of the Gateway.")
@click.option("--check", is_flag=True, help="Compare the responses of the Ingresses and the Gateway.")
async def ingress(session: Session, name: str, gateway_class: str, gateway: str, check: bool, **options: Any) -> int:
    """Convert Ingresses to a Gateway and HTTPRoutes, and print the manifests."""
    namespace = (session.flags.namespace or "default") if options["filename"] else session.namespace
    if options["filename"]:
        loaded = load(options["filename"], options["recursive"], options["kustomize"])
        objects = [_validate(*item, namespace) for item in loaded if item[1]["kind"] in ("Ingress", "Service")]
    else:
        (target,) = await resolve(session, ["ingresses.networking.k8s.io"], everywhere=options["everywhere"])
        objects = [
            *await list_objects(session, target),
            *(await list_if_allowed(session, "services", target.namespace) or ()),
        ]
    objects = [item for item in objects if item["kind"] == "Service" or name in ("", item["metadata"]["name"])]
    if not any(item["kind"] == "Ingress" for item in objects):
        raise CommandError(f"there is no Ingress {name}".rstrip())
    if check:
        gateway_object = await session.client.get(f"/apis/{GROUP}/v1/namespaces/{namespace}/gateways/{gateway}")
        return await compare_gateway_to_ingresses(
            [item for item in objects if item["kind"] == "Ingress"], gateway_object
        )
    documents, comments = migrate(objects, {"name": gateway, "namespace": namespace}, gateway_class)
    click.echo("".join(f"# {text}\n" for text in comments) + "---\n".join(map(to_yaml, documents)), nl=False)
    return 0


def _validate(source: str, obj: Obj, namespace: str) -> Obj:
    """Returns the decoded object with its namespace defaulted. Raises CommandError if the apiserver would reject it."""
    group, _, version = obj["apiVersion"].rpartition("/")
    info = find_kind(group, version, obj["kind"])
    type_ = type_of(group, version, obj["kind"])
    if info is None or type_ is None:
        raise CommandError(
            f"{source}: {obj['kind']} has no version {obj['apiVersion']}; write it for networking.k8s.io/v1"
        )
    obj = {**obj, "metadata": {"namespace": namespace, **(obj.get("metadata") or {})}}
    try:
        obj = type_.decode(obj, None, DecodeReport())
    except DecodeError as error:
        raise CommandError(f"{source}: {error}") from None
    if obj["kind"] == "Ingress" and (errors := validate_create(info, obj)):
        raise CommandError(f"{source}: {errors[0]}")
    return obj


async def compare_gateway_to_ingresses(ingresses: list[Obj], gateway: Obj) -> int:
    """Prints where the Gateway's responses differ from the Ingresses'. Returns 1 if any differ, otherwise 0."""
    new = ((gateway.get("status") or {}).get("addresses") or [{}])[0].get("value")
    different = 0
    # Certificates are not compared. Each host needs its own connection, or the Gateway responds with 421 Misdirected
    # Request.
    limits = httpx.Limits(max_keepalive_connections=0)
    async with httpx.AsyncClient(verify=False, trust_env=False, timeout=_TIMEOUT_SECONDS, limits=limits) as client:
        for item in ingresses:
            balancer = (((item.get("status") or {}).get("loadBalancer") or {}).get("ingress") or [{}])[0]
            old = balancer.get("ip") or balancer.get("hostname")
            if not old or not new or old == new:
                text = f"Ingress {item['metadata']['name']} has address {old}, and the Gateway {new}"
                raise CommandError(f"{text}: each needs its own, as with `skiff up --load-balancer-pool`")
            for request in probe_requests(item):
                before, after = await asyncio.gather(
                    *(fetch_response_summary(client, address, *request) for address in (old, new))
                )
                different += before != after
                for field in [field for field in before if before[field] != after[field]]:
                    click.echo(f"{'{}://{}{}'.format(*request)}: {field} {before[field]!r}, then {after[field]!r}")
    click.echo(f"{different or 'no'} responses differ")
    return int(different > 0)


def probe_requests(ingress: Obj) -> Iterator[tuple[str, str, str]]:
    """Yields test requests (scheme, host, path) for an Ingress: each path, a child and a sibling of it, each host, and
    an unknown host.

    HTTPS is skipped for hosts without a certificate: an Ingress serves an untrusted default, and a Gateway does not
    respond.
    """
    source = SourceIngress(ingress)
    secure = {host for item in source.spec.get("tls") or () for host in item.get("hosts") or source.hosts}
    locations = [(host, re.split(r"[][(){}|^$*\\]", path)[0].rstrip("/")) for (host, path, _), _ in source.paths()]
    for host, path in dict.fromkeys([*locations, *((host, "") for host in ("", *source.hosts))]):
        for suffix in ("", "/below", "-beside") if path else ("/", "/below"):
            schemes = ("http", "https") if {host, f"*.{host.partition('.')[2]}"} & secure else ("http",)
            yield from [(scheme, host.replace("*", "any") or "any.invalid", path + suffix) for scheme in schemes]


async def fetch_response_summary(
    client: httpx.AsyncClient, address: str, scheme: str, host: str, path: str
) -> dict[str, str]:
    """Sends a GET request to an Ingress or Gateway at `address`, and returns the response's status, body hash and
    headers, so that the two can be compared.
    """
    url = f"{scheme}://{f'[{address}]' if address.count(':') > 1 else address}{path}"
    kwargs: Any = {"headers": {"Host": host, "Origin": "https://any.invalid"}, "extensions": {"sni_hostname": host}}
    try:
        async with asyncio.timeout(_TIMEOUT_SECONDS), client.stream("GET", url, **kwargs) as response:
            body = await anext(response.aiter_bytes(_MAX_BODY), b"")
    except (httpx.HTTPError, TimeoutError) as error:
        return dict.fromkeys(("status", "body", *_HEADERS), "") | {"status": type(error).__name__}
    headers = {name: response.headers.get(name, "") for name in _HEADERS}
    return {"status": str(response.status_code), "body": sha256(body).hexdigest()[:12], **headers}
