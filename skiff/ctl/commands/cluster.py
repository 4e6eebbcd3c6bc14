"""The `cluster-info`, `cluster-info dump`, `api-resources` and `api-versions` commands."""

from operator import attrgetter
from typing import Any

import click

from apimachinery.errors import StatusError, tolerate
from skiff.ctl.options import command, group
from skiff.ctl.printing.columns import print_table
from skiff.ctl.printing.yaml_json import to_json, without_managed_fields
from skiff.ctl.session import Session
from skiff.ctl.targets import list_objects, target_for_resource

_LABEL = "kubernetes.io/cluster-service=true"


@group("cluster-info", "")
async def cluster_info_command(session: Session) -> None:
    """Show the addresses of the control plane and of cluster services."""
    services: dict[str, Any] = {}
    with tolerate(403):
        services = await session.client.get("/api/v1/namespaces/kube-system/services", {"labelSelector": _LABEL})
    click.echo(f"Kubernetes control plane is running at {session.config.server}")
    for service in services.get("items") or ():
        metadata = service["metadata"]
        spec = service["spec"]
        ports = spec.get("ports") or [{}]
        name = ":".join(filter(None, (metadata["name"], ports[0].get("name"))))
        base = f"{session.config.server}/api/v1/namespaces/{metadata['namespace']}/services/{name}/proxy"
        display_name = (metadata.get("labels") or {}).get("kubernetes.io/name") or metadata["name"]
        click.echo(f"{display_name} is running at {base}")
    click.echo("\nTo further debug and diagnose cluster problems, use 'skiffctl cluster-info dump'.")


_DUMPED_RESOURCES = ("events", "replicationcontrollers", "services", "daemonsets", "deployments", "replicasets", "pods")


@command("dump", "everywhere", parent=cluster_info_command)
@click.option("--namespaces", default="", help="Comma-separated namespaces to dump.")
async def dump_command(session: Session, everywhere: bool, namespaces: str) -> None:
    """Dump nodes, events, workloads, Services, pods and logs for debugging."""
    selected = [item for item in namespaces.split(",") if item] or ["kube-system", session.namespace]
    if everywhere:
        selected = [
            item["metadata"]["name"]
            for item in await list_objects(session, await target_for_resource(session, "namespaces"))
        ]
    _print(await list_objects(session, await target_for_resource(session, "nodes")))
    for namespace in dict.fromkeys(selected):
        for resource in _DUMPED_RESOURCES:
            pods = await list_objects(session, await target_for_resource(session, resource, namespace))
            _print(pods)
        for pod in pods:
            name = pod["metadata"]["name"]
            for container in (item["name"] for item in pod["spec"]["containers"]):
                click.echo(f"==== START logs for container {container} of pod {namespace}/{name} ====")
                try:
                    path = f"/api/v1/namespaces/{namespace}/pods/{name}/log"
                    text = await session.client.get_bytes(path, {"container": container}, accept="*/*")
                    click.echo(text.decode(errors="replace"), nl=False)
                except StatusError as error:
                    click.echo(error.message)
                click.echo(f"==== END logs for container {container} of pod {namespace}/{name} ====")


def _print(objects: list[dict[str, Any]]) -> None:
    click.echo(to_json(without_managed_fields({"apiVersion": "v1", "kind": "List", "items": objects})), nl=False)


_HEADERS = ["NAME", "SHORTNAMES", "APIVERSION", "NAMESPACED", "KIND", "VERBS", "CATEGORIES"]


@command("api-resources", "no-headers")
@click.option("-o", "--output", type=click.Choice(["", "wide", "name"]), default="", help="Output format.")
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
async def api_resources_command(session: Session, output: str, no_headers: bool, **options: Any) -> None:
    """List the API resources that the server supports."""
    verbs, categories = ({*options[key].split(",")} - {""} for key in ("verbs", "categories"))
    resources = [
        resource
        for resource in (await session.rest_mapper()).types
        if resource.preferred and resource.verbs and verbs <= {*resource.verbs} and categories <= {*resource.categories}
        if options["namespaced"] in (None, resource.namespaced) and options["api_group"] in (None, resource.group)
    ]
    orders = {"name": ("plural",), "kind": ("kind",), "": ("group", "plural")}
    resources.sort(key=attrgetter(*orders[options["sort_by"]]))
    rows = [] if no_headers or output == "name" else [_HEADERS]
    for resource in resources:
        cells = [
            resource.plural,
            ",".join(resource.short_names),
            resource.api_version,
            str(resource.namespaced).lower(),
            resource.kind,
        ]
        cells += [",".join(resource.verbs), ",".join(resource.categories)]
        rows.append([resource.group_resource] if output == "name" else cells)
    print_table(rows if output == "wide" else [row[:5] for row in rows])


@command("api-versions")
async def api_versions_command(session: Session) -> None:
    """List the API versions that the server supports, as group/version."""
    for version in sorted((await session.rest_mapper()).versions):
        click.echo(version)
