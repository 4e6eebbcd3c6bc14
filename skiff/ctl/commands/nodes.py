"""`cordon`, `uncordon`, `drain`, `taint`: `key=value:Effect` sets, `key-` and `key:Effect-` remove."""

import asyncio
from collections.abc import Sequence
from typing import Any

import click

from apimachinery.errors import StatusError
from skiff.ctl.command_line import Command
from skiff.ctl.failures import CommandError
from skiff.ctl.options import command
from skiff.ctl.owners import controller_of
from skiff.ctl.printing.formats import DRY_RUN_SUFFIXES, report
from skiff.ctl.session import Session, seconds
from skiff.ctl.targets import at, list_objects, of_type, parse, patch_object, wait_for_deletion

_MIRROR = "kubernetes.io/config.mirror"
_TRY_AGAIN = 5.0


async def _nodes(session: Session, names: Sequence[str], selector: str, every: bool = False) -> list[dict[str, Any]]:
    if bool(names) == bool(selector or every):
        raise CommandError("USAGE: name at least one node, or use --selector, but not both")
    targets = parse(names, await session.catalog(), "", "nodes") if names else [await of_type(session, "nodes")]
    if others := [one for one in targets if one.type.group_resource != "nodes"]:
        raise CommandError(f"{others[0]} is not a node")
    return [node for target in targets for node in await list_objects(session, target, selector)]


async def _mark(session: Session, node: dict[str, Any], closed: bool, dry_run: str) -> None:
    word = "cordoned" if closed else "uncordoned"
    if bool((node.get("spec") or {}).get("unschedulable")) == closed:
        report(node, f"already {word}")
        return
    patch, how = {"spec": {"unschedulable": closed or None}}, {"dry_run": dry_run, "field_manager": "skiffctl"}
    report(await patch_object(session, await at(session, node), node, patch, how), word, dry_run=dry_run)


def _declare(name: str, summary: str) -> Command:
    @command(name, "selector dry-run", summary=summary)
    @click.argument("names", nargs=-1, metavar="NODE…")
    async def run(session: Session, names: tuple[str, ...], selector: str, dry_run: str) -> None:
        for node in await _nodes(session, names, selector):
            await _mark(session, node, name == "cordon", dry_run)

    return run


cordon_command = _declare("cordon", "Mark a node as unschedulable.")
uncordon_command = _declare("uncordon", "Mark a node as schedulable.")


@command("drain", "selector timeout grace-period dry-run")
@click.argument("names", nargs=-1, metavar="NODE…")
@click.option("--ignore-daemonsets", is_flag=True, help="Ignore DaemonSet-managed pods.")
@click.option("--delete-emptydir-data", is_flag=True, help="Also evict pods with emptyDir volumes, deleting that data.")
@click.option("--force", is_flag=True, help="Also evict pods that have no controller.")
@click.option("--disable-eviction", is_flag=True, help="Delete pods directly, bypassing PodDisruptionBudgets.")
@click.option("--pod-selector", default="", help="Only evict pods that match this label selector.")
async def drain_command(session: Session, names: tuple[str, ...], selector: str, dry_run: str, **given: Any) -> None:
    """Cordon a node and evict its pods."""
    nodes = await _nodes(session, names, selector)
    for node in nodes:  # all of them first, or pods would move from one to the next
        await _mark(session, node, True, dry_run)
    for node in nodes:
        with session.failures:
            await _drain(session, node["metadata"]["name"], given, dry_run)


async def _drain(session: Session, name: str, given: dict[str, Any], dry_run: str) -> None:
    """Evicts a node's pods.

    Reports per-pod errors and continues. Raises CommandError if the drain is blocked or times out.
    """
    pods = await list_objects(session, await of_type(session, "pods"), given["pod_selector"], f"spec.nodeName={name}")
    leaving, ignored, problems = filter_pods_for_drain(pods, given)
    if problems:
        raise CommandError(f'unable to drain node "{name}" due to error: ' + "; ".join(problems))
    if ignored:
        session.warn("ignoring DaemonSet-managed Pods: " + ", ".join(ignored))
    removals = (_remove(session, pod, given, dry_run) for pod in leaving)
    try:
        async with asyncio.timeout(seconds(given["timeout"]) or None):
            errors = [one for one in await asyncio.gather(*removals, return_exceptions=True) if one]
    except TimeoutError:
        raise CommandError(f'unable to drain node "{name}" due to error: global timeout reached') from None
    for error in errors:
        with session.failures:
            raise error
    if not errors:
        click.echo(f"node/{name} drained{DRY_RUN_SUFFIXES[dry_run]}")


def filter_pods_for_drain(
    pods: list[dict[str, Any]], given: dict[str, Any]
) -> tuple[list[dict[str, Any]], list[str], list[str]]:
    """The pods to evict, the names of those that stay, and reasons not to continue."""
    leaving: list[dict[str, Any]] = []
    ignored: list[str] = []
    reasons: dict[str, list[str]] = {}
    for pod in pods:
        metadata = pod["metadata"]
        name = f"{metadata['namespace']}/{metadata['name']}"
        is_done = (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")
        owner = controller_of(pod).get("kind")
        if _MIRROR in (metadata.get("annotations") or {}):
            continue
        if owner == "DaemonSet" and not is_done:
            if given["ignore_daemonsets"]:
                ignored.append(name)
            else:
                reasons.setdefault("DaemonSet-managed Pods (use --ignore-daemonsets to ignore)", []).append(name)
            continue
        leaving.append(pod)
        has_data = any("emptyDir" in volume for volume in pod["spec"].get("volumes") or ())
        if has_data and not is_done and not given["delete_emptydir_data"]:
            reasons.setdefault("Pods with local storage (use --delete-emptydir-data to override)", []).append(name)
        if not owner and not is_done and not given["force"]:
            reasons.setdefault("Pods that declare no controller (use --force to override)", []).append(name)
    return leaving, ignored, [f"cannot delete {text}: {', '.join(names)}" for text, names in reasons.items()]


async def _remove(session: Session, pod: dict[str, Any], given: dict[str, Any], dry_run: str) -> None:
    metadata = pod["metadata"]
    target = await of_type(session, "pods", metadata["namespace"], metadata["name"])
    doing, done = ("deleting", "deleted") if given["disable_eviction"] else ("evicting", "evicted")
    click.echo(f"{doing} pod {target.namespace}/{target.name}{DRY_RUN_SUFFIXES[dry_run]}")
    if dry_run == "client":
        return
    options: dict[str, Any] = {"gracePeriodSeconds": given["grace_period"]} if given["grace_period"] >= 0 else {}
    options |= {"dryRun": ["All"]} if dry_run == "server" else {}
    place = {"name": target.name, "namespace": target.namespace}
    body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": place, "deleteOptions": options}
    while True:
        try:
            if given["disable_eviction"]:
                await session.client.delete(target.path, options)
            else:
                await session.client.create(f"{target.path}/eviction", body)
            break
        except StatusError as error:
            if error.code == 404:
                return
            if error.code != 429 and "NamespaceTerminating" not in [one.get("reason") for one in error.causes]:
                raise
            text = f'error when evicting pods/"{target.name}" -n "{target.namespace}" (will retry after 5s): '
            click.echo(text + error.message, err=True)
            await session.clock.sleep(_TRY_AGAIN)
    if dry_run == "none":
        await wait_for_deletion(session, target, metadata["uid"])
        click.echo(f"pod/{target.name} {done}")


@command("taint", "selector output dry-run manager")
@click.argument("words", nargs=-1, metavar="nodes NAME… KEY=VALUE:EFFECT… KEY[:EFFECT]-…")
@click.option("--overwrite", is_flag=True, help="Allow existing taints to be overwritten.")
@click.option("--all", "all_", is_flag=True, help="Select all nodes.")
async def taint_command(session: Session, words: tuple[str, ...], overwrite: bool, all_: bool, **given: Any) -> None:
    """Add or remove node taints."""
    if not words or words[0] not in ("node", "nodes", "no"):
        raise CommandError("only nodes have taints: write 'taint nodes NAME KEY=VALUE:EFFECT'")
    changes = [word for word in words[1:] if "=" in word or ":" in word or word.endswith("-")]
    if not changes:
        raise CommandError("at least one taint update is required")
    for node in await _nodes(session, [word for word in words[1:] if word not in changes], given["selector"], all_):
        with session.failures:
            target = await at(session, node)
            node = await session.client.get(target.path)  # it may have changed since the list
            taints, what = apply_taint_changes(node, changes, overwrite)
            version = {"resourceVersion": node["metadata"]["resourceVersion"]}
            patch = {"metadata": version, "spec": {"taints": taints or None}}
            report(await patch_object(session, target, node, patch, given), what, given["output"], given["dry_run"])


def apply_taint_changes(node: dict[str, Any], changes: list[str], overwrite: bool) -> tuple[list[dict[str, Any]], str]:
    """The new taints, and the message to print. Raises CommandError."""
    taints: list[dict[str, Any]] = list((node.get("spec") or {}).get("taints") or ())
    for change in changes:
        rest, _, effect = change.removesuffix("-").partition(":")
        key, _, value = rest.partition("=")
        if effect and effect not in ("NoSchedule", "PreferNoSchedule", "NoExecute"):
            raise CommandError(f"invalid taint effect: {effect}, unsupported taint effect")
        same = [one for one in taints if one["key"] == key and (not effect or one["effect"] == effect)]
        taints = [one for one in taints if one not in same]
        if change.endswith("-"):
            if not same:
                raise CommandError(f'taint "{change.removesuffix("-")}" not found')
            continue
        if not effect:
            raise CommandError(f"invalid taint spec: {change}")
        if same and not overwrite:
            raise CommandError(
                f"node {node['metadata']['name']} already has {key} taint(s) with same effect(s) "
                "and --overwrite is false"
            )
        taints.append({"key": key, "effect": effect, **({"value": value} if value else {})})
    done = {"untainted" if change.endswith("-") else "tainted" for change in changes}
    return taints, done.pop() if len(done) == 1 else "modified"
