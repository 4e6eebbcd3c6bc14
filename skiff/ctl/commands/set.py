"""`set`: images, variables, resources and the account of pods and pod templates; selectors; subjects of bindings."""

import json
import sys
from collections.abc import Callable
from fnmatch import fnmatchcase
from typing import Any

import click

from apimachinery import Obj
from apimachinery.patch import merge_patch
from component_base.flags import parse_mapping
from kubeclient.rest import STRATEGIC
from skiff.ctl.command_line import CommandGroup
from skiff.ctl.commands.create import subjects_of, with_subjects
from skiff.ctl.failures import CommandError
from skiff.ctl.options import command
from skiff.ctl.printing.formats import report
from skiff.ctl.session import Session
from skiff.ctl.targets import fetch_selected, patch_object

set_command = CommandGroup("set", help="Set images, environment variables, resources and other fields.")
_PLACES = {"Pod": ("spec",), "CronJob": ("spec", "jobTemplate", "spec", "template", "spec")}
_TEMPLATE = ("spec", "template", "spec")
_SHARED = "files selector all local output dry-run manager"
_CONTAINERS = click.option("-c", "--containers", default="*", help="Containers to change; * is a wildcard.")


def containers_of(obj: Obj, pattern: str = "*") -> list[tuple[str, Obj]]:
    """Returns (list field, container) for each container whose name matches.

    Raises CommandError without a pod template.
    """
    spec: Any = obj
    for key in _PLACES.get(obj["kind"], _TEMPLATE):
        spec = (spec or {}).get(key)
    if not spec:
        raise CommandError(f"{obj['kind']} {obj['metadata']['name']} has no pod template")
    every = [(kind, one) for kind in ("initContainers", "containers") for one in spec.get(kind) or ()]
    return [(kind, one) for kind, one in every if fnmatchcase(one["name"], pattern)]


def _pod(obj: Obj, fields: Obj) -> Obj:
    """The patch that changes these fields of the pods' spec."""
    for key in reversed(_PLACES.get(obj["kind"], _TEMPLATE)):
        fields = {key: fields}
    return fields


def _containers(obj: Obj, change: Callable[[Obj], Obj], pattern: str = "*") -> Obj:
    """Returns a patch that applies `change` to each matching container, omitting no-ops."""
    changes: Obj = {}
    for kind, one in containers_of(obj, pattern):
        if merge_patch.apply(one, fields := change(one)) != one:
            changes.setdefault(kind, []).append({"name": one["name"], **fields})
    return changes and _pod(obj, changes)


async def _change(session: Session, given: Obj, what: str, patch_for: Callable[[Obj], Obj]) -> None:
    async for target, obj in fetch_selected(session, given):
        with session.failures:
            if patch := patch_for(obj):
                after = await patch_object(session, target, obj, patch, given, STRATEGIC)
                report(after, f"{what} updated", given["output"], given["dry_run"])


@command("image", _SHARED, set_command)
@click.argument("words", nargs=-1, metavar="TYPE NAME | TYPE/NAME CONTAINER=IMAGE…")
async def image(session: Session, words: tuple[str, ...], **given: Any) -> None:
    """Set images: CONTAINER=IMAGE, or *=IMAGE for all."""
    wanted = dict(word.split("=", 1) for word in words if "=" in word)
    if not wanted:
        raise CommandError("at least one image update is required")
    given["words"] = [word for word in words if "=" not in word]

    def patch_for(obj: Obj) -> Obj:
        for name in wanted.keys() - {"*", *(one["name"] for _, one in containers_of(obj))}:
            raise CommandError(f'unable to find container named "{name}"')

        return _containers(obj, lambda one: {"image": wanted.get(one["name"], wanted.get("*", one["image"]))})

    await _change(session, given, "image", patch_for)


@command("resources", f"words {_SHARED}", set_command)
@_CONTAINERS
@click.option("--limits", default="", help="Resource limits, such as cpu=200m,memory=512Mi.")
@click.option("--requests", default="", help="Resource requests, such as cpu=100m,memory=256Mi.")
async def resources(session: Session, containers: str, **given: Any) -> None:
    """Set the resource requests and limits of containers."""
    wanted = {key: parse_mapping(given[key]) for key in ("limits", "requests") if given[key]}
    if not wanted:
        raise CommandError("you must specify an update to requests or limits (in the form of --requests/--limits)")

    def patch_for(obj: Obj) -> Obj:
        if not containers_of(obj, containers):
            raise CommandError(f"unable to find container named {containers}")
        return _containers(obj, lambda _: {"resources": wanted}, containers)

    await _change(session, given, "resource requirements", patch_for)


@command("serviceaccount sa", _SHARED, set_command)
@click.argument("words", nargs=-1, metavar="TYPE NAME | TYPE/NAME ACCOUNT")
async def serviceaccount(session: Session, words: tuple[str, ...], **given: Any) -> None:
    """Set the service account of pods."""
    *given["words"], account = words or ("",)
    if not account:
        raise CommandError("serviceaccount is required")
    await _change(session, given, "serviceaccount", lambda obj: _pod(obj, {"serviceAccountName": account}))


@command("selector", _SHARED, set_command)
@click.argument("words", nargs=-1, metavar="TYPE NAME | TYPE/NAME LABEL=VALUE,…")
@click.option("--resource-version", default="", help="Only update if the object has this resourceVersion.")
async def selector(session: Session, words: tuple[str, ...], resource_version: str, **given: Any) -> None:
    """Set a service's pod selector."""
    *given["words"], text = words or ("",)
    wanted = parse_mapping(text)

    def patch_for(obj: Obj) -> Obj:
        if obj["kind"] != "Service":
            raise CommandError("setting a selector is only supported for Services")
        gone = dict.fromkeys(obj["spec"].get("selector") or {})
        version = {"metadata": {"resourceVersion": resource_version}} if resource_version else {}
        return {"spec": {"selector": gone | wanted}} | version

    await _change(session, given, "selector", patch_for)


@command("subject", f"words {_SHARED}", set_command)
@with_subjects
async def subject(session: Session, **given: Any) -> None:
    """Add users, groups or service accounts to role bindings."""
    wanted = subjects_of(session, given)
    if not wanted:
        raise CommandError("you must specify at least one value of user, group or serviceaccount")

    def patch_for(obj: Obj) -> Obj:
        if "roleRef" not in obj:
            raise CommandError("setting subjects is only supported for RoleBinding/ClusterRoleBinding")
        have = obj.get("subjects") or []
        new = [one for one in wanted if one not in have]
        return {"subjects": have + new} if new else {}

    await _change(session, given, "subjects", patch_for)


@command("env", _SHARED, set_command)
@click.argument("words", nargs=-1, metavar="TYPE NAME | TYPE/NAME NAME=VALUE… NAME-… -")
@click.option("--list", "list_", is_flag=True, help="List the environment variables.")
@_CONTAINERS
@click.option("-e", "--env", "env_pairs", multiple=True, help="Variable to set, as NAME=VALUE; may be repeated.")
@click.option("--from", "source", default="", help="Import variables from configmap/NAME or secret/NAME.")
@click.option("--keys", multiple=True, help="With --from, import only these keys.")
@click.option("--prefix", default="", help="Prefix to add to variable names.")
@click.option("--overwrite/--no-overwrite", default=True, help="Allow existing variables to be overwritten.")
async def env(session: Session, words: tuple[str, ...], list_: bool, containers: str, **given: Any) -> None:
    """Set environment variables: NAME=VALUE sets, NAME- removes, - reads them from standard input."""
    changes = [word for word in words if "=" in word or word.endswith("-")]
    given |= {"words": [word for word in words if word not in changes], "list_": list_}
    pairs = [word.partition("=") for word in [*given["env_pairs"], *changes] if word != "-"]
    if "-" in changes:
        pairs += [line.partition("#")[0].partition("=") for line in sys.stdin.read().splitlines() if "=" in line]
    entries: list[Obj] = [{"name": name, "value": value} for name, equals, value in pairs if equals]
    if given["source"]:
        entries += await _from(session, given["source"], ",".join(given["keys"]).split(","))
    entries = [one | {"name": given["prefix"] + one["name"]} for one in entries]
    entries += [_gone(name[:-1]) for name, equals, _ in pairs if not equals]
    wanted = {entry["name"]: entry for entry in entries}
    if not entries and not list_:
        raise CommandError("at least one environment variable must be provided")

    def change(one: Obj) -> Obj:
        have = {entry["name"]: entry for entry in one.get("env") or ()}
        known = [name for name in have.keys() & wanted.keys() if wanted[name] not in (have[name], _gone(name))]
        if known and not given["overwrite"]:
            raise CommandError(f"{', '.join(sorted(known))} already has a value, and --overwrite is false")
        new = [
            dict.fromkeys(have.get(name, ())) | entry  # a value takes the place of a reference
            for name, entry in (have | wanted).items()
            if have.get(name, _gone(name)) != entry
        ]
        order = [{"name": name} for name in have | wanted]  # $(NAME) finds only the variables before it
        return {"env": new, "$setElementOrder/env": order} if new else {}

    if not list_:
        await _change(session, given, "env", lambda obj: _containers(obj, change, containers))
        return
    async for target, obj in fetch_selected(session, given):
        for _, one in containers_of(obj, containers):
            click.echo(f"# {obj['kind']} {target.name}, container {one['name']}")
            for entry in one.get("env") or ():
                reference = f"# {entry['name']} from {json.dumps(entry.get('valueFrom'))}"
                click.echo(reference if "valueFrom" in entry else f"{entry['name']}={entry.get('value', '')}")


def _gone(name: str) -> Obj:
    """Returns the strategic merge patch entry that removes a variable."""
    return {"name": name, "$patch": "delete"}


async def _from(session: Session, source: str, keys: list[str]) -> list[Obj]:
    kind, _, name = source.partition("/")
    type_ = (await session.catalog()).find(kind)
    key_of = {"ConfigMap": "configMapKeyRef", "Secret": "secretKeyRef"}.get(type_.kind)
    if key_of is None:
        raise CommandError(f"unsupported resource specified in --from: {kind}")
    data = (await session.client.get(type_.path(session.namespace, name))).get("data") or {}
    chosen = sorted(key for key in data if key in keys or keys == [""])
    names = {key: "".join(c if c.isalnum() else "_" for c in key).upper() for key in chosen}
    return [{"name": names[key], "valueFrom": {key_of: {"name": name, "key": key}}} for key in chosen]
