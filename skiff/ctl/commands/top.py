"""`top`: shows CPU and memory usage, if the cluster has the metrics API."""

from typing import Any

import click

from apimachinery.errors import StatusError
from apimachinery.quantity import Quantity
from skiff.ctl.command_line import CommandGroup
from skiff.ctl.failures import CommandError
from skiff.ctl.options import command
from skiff.ctl.printing.columns import show
from skiff.ctl.session import Session
from skiff.ctl.targets import list_objects, of_type

top_command = CommandGroup("top", help="Show the CPU and memory usage of pods or nodes.")
_ORDER = click.option(
    "--sort-by", "order", type=click.Choice(["", "cpu", "memory"]), default="", help="Sort by usage, highest first."
)
_BASE = "/apis/metrics.k8s.io/v1beta1"


async def _measured(session: Session, path: str, selector: str, order: str) -> list[dict[str, Any]]:
    try:
        response = await session.client.get(path, {"labelSelector": selector} if selector else None)
    except StatusError as error:
        if error.code == 503 or (error.code == 404 and not (error.details or {}).get("name")):
            raise CommandError("Metrics API not available") from None
        raise
    found: list[dict[str, Any]] = response.get("items", [response])
    if order:
        place = ("cpu", "memory").index(order)
        found.sort(key=lambda one: -sum(_usage(part["usage"])[place] for part in one.get("containers", [one])))
    return found


def _usage(usage: dict[str, str]) -> tuple[int, int]:
    """Returns (millicores, MiB)."""
    return Quantity.parse(usage.get("cpu", 0)).milli_value(), Quantity.parse(usage.get("memory", 0)).value() >> 20


@command("pods pod", "selector everywhere no-headers", top_command)
@click.argument("name", default="")
@click.option("--containers", is_flag=True, help="Show usage per container.")
@_ORDER
async def pods(
    session: Session, name: str, selector: str, everywhere: bool, containers: bool, no_headers: bool, order: str
) -> None:
    """Show the CPU and memory usage of pods."""
    middle = "" if everywhere else f"/namespaces/{session.namespace}"
    found = await _measured(session, f"{_BASE}{middle}/pods{'/' + name if name else ''}", selector, order)
    head = (["NAMESPACE"] if everywhere else []) + (["POD", "NAME"] if containers else ["NAME"])
    rows = [] if no_headers else [[*head, "CPU(cores)", "MEMORY(bytes)"]]
    for pod in found:
        metadata = pod["metadata"]
        start = ([metadata["namespace"]] if everywhere else []) + [metadata["name"]]
        usages = [(one["name"], *_usage(one["usage"])) for one in pod["containers"]]
        if containers:
            rows += [[*start, one, f"{cpu}m", f"{memory}Mi"] for one, cpu, memory in usages]
        else:
            rows.append([*start, f"{sum(one[1] for one in usages)}m", f"{sum(one[2] for one in usages)}Mi"])
    show(rows)


@command("nodes node", "selector no-headers", top_command)
@click.argument("name", default="")
@_ORDER
async def nodes(session: Session, name: str, selector: str, no_headers: bool, order: str) -> None:
    """Show the CPU and memory usage of nodes."""
    found = await _measured(session, f"{_BASE}/nodes{'/' + name if name else ''}", selector, order)
    asked = await list_objects(session, await of_type(session, "nodes", name=name), selector)
    rooms = {one["metadata"]["name"]: one["status"].get("allocatable", {}) for one in asked}
    rows = [] if no_headers else [["NAME", "CPU(cores)", "CPU(%)", "MEMORY(bytes)", "MEMORY(%)"]]
    for node in found:
        cpu, memory = _usage(node["usage"])
        have_cpu, have_memory = _usage(rooms.get(node["metadata"]["name"], {}))  # it may be deleted by now
        shares = [f"{used * 100 // have if have else 0}%" for used, have in ((cpu, have_cpu), (memory, have_memory))]
        rows.append([node["metadata"]["name"], f"{cpu}m", shares[0], f"{memory}Mi", shares[1]])
    show(rows)
