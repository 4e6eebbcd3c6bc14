"""The `cluster-info`, `cluster-info dump`, `api-resources` and `api-versions` commands."""

from operator import attrgetter
from typing import Any

import click

from apimachinery.errors import StatusError, tolerate
from skiff.ctl.options import command, group
from skiff.ctl.printing.columns import show
from skiff.ctl.printing.documents import to_json, without_managed_fields
from skiff.ctl.session import Session
from skiff.ctl.targets import list_objects, of_type

_LABEL = "kubernetes.io/cluster-service=true"


@group("cluster-info", "")
async def cluster_info_command(session: Session) -> None:
    """Show the addresses of the control plane and of cluster services."""
    services: dict[str, Any] = {}
    with tolerate(403):
        services = await session.client.get("/api/v1/namespaces/kube-system/services", {"labelSelector": _LABEL})
    click.echo(f"Kubernetes control plane is running at {session.config.server}")
    for service in services.get("items") or ():
        metadata, spec = service["metadata"], service["spec"]
        ports = spec.get("ports") or [{}]
        name = ":".join(filter(None, (metadata["name"], ports[0].get("name"))))
        base = f"{session.config.server}/api/v1/namespaces/{metadata['namespace']}/services/{name}/proxy"
        what = (metadata.get("labels") or {}).get("kubernetes.io/name") or metadata["name"]
        click.echo(f"{what} is running at {base}")
    click.echo("\nTo further debug and diagnose cluster problems, use 'skiffctl cluster-info dump'.")


_TYPES = ("events", "replicationcontrollers", "services", "daemonsets", "deployments", "replicasets", "pods")


@command("dump", "everywhere", above=cluster_info_command)
@click.option("--namespaces", default="", help="Comma-separated namespaces to dump.")
async def dump_command(session: Session, everywhere: bool, namespaces: str) -> None:
    """Dump nodes, events, workloads, Services, pods and logs for debugging."""
    places = [one for one in namespaces.split(",") if one] or ["kube-system", session.namespace]
    if everywhere:
        places = [one["metadata"]["name"] for one in await list_objects(session, await of_type(session, "namespaces"))]
    _print(await list_objects(session, await of_type(session, "nodes")))
    for place in dict.fromkeys(places):
        for word in _TYPES:
            pods = await list_objects(session, await of_type(session, word, place))
            _print(pods)
        for pod in pods:
            name = pod["metadata"]["name"]
            for container in (one["name"] for one in pod["spec"]["containers"]):
                click.echo(f"==== START logs for container {container} of pod {place}/{name} ====")
                try:
                    path = f"/api/v1/namespaces/{place}/pods/{name}/log"
                    text = await session.client.get_bytes(path, {"container": container}, accept="*/*")
                    click.echo(text.decode(errors="replace"), nl=False)
                except StatusError as error:
                    click.echo(error.message)
                click.echo(f"==== END logs for container {container} of pod {place}/{name} ====")


def _print(objects: list[dict[str, Any]]) -> None:
    click.echo(to_json(without_managed_fields({"apiVersion": "v1", "kind": "List", "items": objects})), nl=False)


_HEADS = ["NAME", "SHORTNAMES", "APIVERSION", "NAMESPACED", "KIND", "VERBS", "CATEGORIES"]


@command("api-resources", "no-headers")
@click.option(
    "-o", "--output", type=click.Choice(["", "wide", "name"]), default="", help="Output format."
)
@click.option(
    "--namespaced",
    type=bool,
    is_flag=False,
    flag_value=True,
    help="Only list namespaced resources; with =false, only cluster-scoped ones.",
)
@click.option("--api-group", help="Only list resources in this API group.")
@click.option("--verbs", default="", help="Only list resources that support all of these verbs.")
@click.option("--categories", default="", help="Only list resources in these categories.")
@click.option("--sort-by", type=click.Choice(["", "name", "kind"]), default="", help="Field to sort by.")
async def api_resources_command(session: Session, output: str, no_headers: bool, **given: Any) -> None:
    """List the API resources that the server supports."""
    verbs, categories = ({*given[key].split(",")} - {""} for key in ("verbs", "categories"))
    found = [
        one
        for one in (await session.catalog()).types
        if one.preferred and one.verbs and verbs <= {*one.verbs} and categories <= {*one.categories}
        if given["namespaced"] in (None, one.namespaced) and given["api_group"] in (None, one.group)
    ]
    orders = {"name": ("plural",), "kind": ("kind",), "": ("group", "plural")}
    found.sort(key=attrgetter(*orders[given["sort_by"]]))
    rows = [] if no_headers or output == "name" else [_HEADS]
    for one in found:
        cells = [one.plural, ",".join(one.short_names), one.api_version, str(one.namespaced).lower(), one.kind]
        cells += [",".join(one.verbs), ",".join(one.categories)]
        rows.append([one.group_resource] if output == "name" else cells)
    show(rows if output == "wide" else [row[:5] for row in rows])


@command("api-versions")
async def api_versions_command(session: Session) -> None:
    """List the API versions that the server supports, as group/version."""
    for version in sorted((await session.catalog()).versions):
        click.echo(version)
