"""`scale`: sets the number of replicas through the scale subresource. `autoscale`: creates an autoscaler."""

import asyncio
from typing import Any

import click

from skiff.ctl.commands.create import made
from skiff.ctl.failures import CommandError
from skiff.ctl.options import CREATE_OPTIONS, command
from skiff.ctl.printing.formats import report
from skiff.ctl.session import Session, seconds
from skiff.ctl.targets import ObjectTarget, fetch_selected, patch_object, select_targets, versions


@command("scale", "words files selector all output dry-run")
@click.option("--replicas", type=click.IntRange(min=0), required=True, help="Desired number of replicas.")
@click.option("--current-replicas", type=int, default=-1, help="Only scale if this is the current replica count.")
@click.option("--resource-version", default="", help="Only scale if the object has this resourceVersion.")
@click.option("--timeout", default="0s", help="How long to wait for the new replica count; 0s does not wait.")
async def scale_command(session: Session, **given: Any) -> None:
    """Set the number of replicas.

    \b
    skiffctl scale deploy/hello --replicas=3
    """
    for target in await select_targets(session, given):
        with session.failures:
            report(await _scale(session, target, given), "scaled", given["output"], given["dry_run"])


async def _scale(session: Session, target: ObjectTarget, given: dict[str, Any]) -> dict[str, Any]:
    obj = target.seen or await session.client.get(target.path)
    if target.type.subresources and "scale" not in target.type.subresources:
        raise CommandError(f"cannot scale {target}: {target.type.group_resource} has no scale subresource")
    scale = target.below("scale")

    async def replicas(part: str) -> int:  # custom resources choose their own replica fields
        return int(((await session.client.get(scale.path)).get(part) or {}).get("replicas", 0))

    if given["current_replicas"] >= 0 and (now := await replicas("spec")) != given["current_replicas"]:
        raise CommandError(f"Expected replicas to be {given['current_replicas']}, was {now}")
    patch: dict[str, Any] = {"spec": {"replicas": given["replicas"]}}
    if given["resource_version"]:
        patch["metadata"] = {"resourceVersion": given["resource_version"]}
    scaled = await patch_object(session, scale, obj, patch, given)
    if (limit := seconds(given["timeout"])) and given["dry_run"] == "none":
        async with asyncio.timeout(limit):
            async for seen in versions(session, target):
                if seen is None or await replicas("status") == given["replicas"]:
                    break
    return scaled if given["dry_run"] == "client" else await session.client.find(target.path) or obj


@command("autoscale", f"words files {CREATE_OPTIONS}")
@click.option("--min", "min_replicas", type=int, default=-1, help="Minimum number of replicas. Default: 1.")
@click.option("--max", "max_replicas", type=click.IntRange(1), required=True, help="Maximum number of replicas.")
@click.option("--cpu", default="", help="Target CPU per pod: a percentage of its request (80%) or an amount (500m).")
@click.option("--cpu-percent", type=int, default=-1, help="Target CPU utilization in percent; same as --cpu=N%.")
@click.option("--memory", default="", help="Target memory per pod: a percentage (80%) or an amount (200Mi).")
@click.option("--name", default="", help="Name of the autoscaler. Default: the workload's name.")
async def autoscale_command(session: Session, **given: Any) -> None:
    """Create a HorizontalPodAutoscaler (HPA) for a workload.

    \b
    skiffctl autoscale deploy/hello --max=5 --cpu=50%
    """
    if given["cpu_percent"] > 0 and not given["cpu"]:
        given["cpu"] = f"{given['cpu_percent']}%"
    async for _, workload in fetch_selected(session, given | {"local": given["filename"]}):
        await made(session, autoscaler_for(workload, given), given, "autoscaled")


def autoscaler_for(workload: dict[str, Any], given: dict[str, Any]) -> dict[str, Any]:
    name = workload["metadata"]["name"]
    spec: dict[str, Any] = {
        "scaleTargetRef": {"apiVersion": workload["apiVersion"], "kind": workload["kind"], "name": name},
        "maxReplicas": given["max_replicas"],
    }
    if given["min_replicas"] >= 0:
        spec["minReplicas"] = given["min_replicas"]
    amounts = (("cpu", given["cpu"], "m"), ("memory", given["memory"], "Mi"))
    if metrics := [_metric(resource, amount, unit) for resource, amount, unit in amounts if amount]:
        spec["metrics"] = metrics
    metadata = {"name": given["name"] or name}
    return {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": metadata, "spec": spec}


def _metric(resource: str, wish: str, unit: str) -> dict[str, Any]:
    """Returns an HPA resource metric for a percentage or a quantity. `unit` is appended to a plain number."""
    share = wish.removesuffix("%")
    if share != wish and share.isdigit():
        target: dict[str, Any] = {"type": "Utilization", "averageUtilization": int(share)}
    else:
        target = {"type": "AverageValue", "averageValue": f"{wish}{unit}" if wish.isdigit() else wish}
    return {"type": "Resource", "resource": {"name": resource, "target": target}}
