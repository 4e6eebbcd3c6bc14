"""What `skiff up` and `skiff join` do with the settings that belong to the whole cluster."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

import click
from click.core import ParameterSource
from msgspec.structs import replace

from kubeclient.kubeconfig import KubeConfigError
from kubeclient.request_errors import failures
from skiff.commands.config_file.command import AppliedFile
from skiff.errors import CommandError
from skiff.lifecycle import reconfiguration, revision_publishing, revision_sync
from skiff.lifecycle.startup import StartContext
from skiff.node.config import revisions, settings
from skiff.node.config.cluster_values import KEYS, UNIFORM_FIELDS, entry_name
from skiff.node.config.component_names import canonical_name
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.supervisor import launch, status
from skiff.node.workflow import Reporter

API_SECONDS = 10.0


def reconcile(
    existing: ClusterSettings | None, requested: ClusterSettings, config: AppliedFile | None, layout: Layout
) -> ClusterSettings:
    """Returns the requested settings, without what the node's file or own lists would undo of the cluster's.

    Raises CommandError if they change a setting of a larger cluster, unless its API is down.
    """
    if existing is None:
        return requested
    by_flag = _fields_given_by_flags()
    if config is not None:
        requested = _without_outdated_file(existing, requested, config, by_flag, layout)
    requested = revisions.keep_inherited(existing, requested, _removed_entries())
    changes = revisions.changes_to_cluster(existing, requested)
    if not changes:
        return requested
    is_alone = _is_alone(existing, layout)
    if is_alone is False:
        raise CommandError(
            f"--{changes[0]}: this is a setting of the whole cluster; put it into a file, and "
            f"run {revisions.APPLY_COMMAND} on a control-plane node"
        )
    if is_alone is None and _may_have_others(existing):
        _warn(
            f"the API does not respond, so only this node changes: {', '.join(changes)}. If the cluster has other "
            f"nodes, that is a listed problem until {revisions.APPLY_COMMAND} has run"
        )
    given = [name for name in changes if name.partition(" ")[0] in {KEYS[field] for field in by_flag}]
    return revisions.record_replaced(existing, requested, given)


def _without_outdated_file(
    existing: ClusterSettings, requested: ClusterSettings, config: AppliedFile, by_flag: set[str], layout: Layout
) -> ClusterSettings:
    # A key that has moved to the cluster's file must not reset the cluster.
    for field in UNIFORM_FIELDS:
        is_given = field in by_flag or KEYS[field] in config.keys
        if field == "classic_tokens" and "profile" in config.keys and requested.profile == "hardened":
            is_given = True
        if is_given or getattr(requested, field) == getattr(existing, field):
            continue
        if KEYS[field] in existing.replaced_values or not _is_probably_alone(existing, layout):
            requested = replace(requested, **{field: getattr(existing, field)})
    is_unchanged = config.file.digest == existing.config_digest
    fields = KEYS.keys() - by_flag
    if existing.config_digest and not is_unchanged:  # a key that has just been added is not outdated
        fields -= {field for field, key in KEYS.items() if key in config.keys and key not in existing.config_keys}
    requested, ignored = revisions.ignore_replaced(existing, requested, fields, is_unchanged)
    if "profile" in ignored and "classic_tokens" not in by_flag and "classic-tokens" not in config.keys:
        requested = replace(requested, classic_tokens=existing.classic_tokens)
    for name in ignored:
        if name.partition(" ")[0] in config.keys:
            _warn(f"ignoring {name} in {config.file.path}, since the cluster has a later value; remove it there")
    return requested


def _fields_given_by_flags() -> set[str]:
    source = click.get_current_context().get_parameter_source
    given = {field for field in KEYS if source(field) is ParameterSource.COMMANDLINE}
    if source("extra") is ParameterSource.COMMANDLINE:
        given.add("extra_config")
    if "profile" in given:  # which implies it
        given.add("classic_tokens")
    return given


def _removed_entries() -> set[str]:
    """Returns the names of the entries that `--registry-mirror HOST=` and `--extra-config FLAG-` remove."""
    parameters = click.get_current_context().params
    mirrors = parameters.get("registry_mirrors") or {}
    names = {entry_name("registry_mirrors", registry) for registry, url in mirrors.items() if not url}
    for entry in parameters.get("extra") or ():
        component, _, flag = entry.partition(".")
        if flag and "=" not in flag:
            names.add(entry_name("extra_config", f"{canonical_name(component)}.{flag.strip('-')}"))
    return names


def _is_alone(node: ClusterSettings, layout: Layout) -> bool | None:
    """Returns whether this is the cluster's only node, or None if the API does not respond to it."""

    async def query() -> bool:
        async with asyncio.timeout(API_SECONDS), revision_publishing.connect(node, layout) as client:
            await client.find(f"/api/v1/nodes/{node.node_name}")  # unlike /version, it needs a quorum
            return await revision_publishing.is_alone(client, node)

    try:
        return asyncio.run(query())
    except failures(KubeConfigError):
        return None


def _may_have_others(node: ClusterSettings) -> bool:
    return node.role == "worker" or node.etcd_on_lan


def _is_probably_alone(node: ClusterSettings, layout: Layout) -> bool:
    is_alone = _is_alone(node, layout)
    return not _may_have_others(node) if is_alone is None else is_alone


@contextmanager
def trial_of(before: ClusterSettings | None, context: StartContext) -> Iterator[None]:
    """Returns a healthy node to its previous cluster settings, mirrors and flags if the block fails to change them."""
    layout = context.layout
    current = status.read(layout.status)
    is_healthy = bool(launch.supervisor_pid(layout)) and current is not None and current.all_ready
    if before is None or not is_healthy or not revisions.can_be_undone(before, context.node):
        yield
        return
    with reconfiguration.trial(layout, context.report):
        yield


def catch_up(layout: Layout, report: Reporter) -> None:
    """Lets a node that has joined take the cluster's settings. Its supervisor repeats what has to wait."""
    try:
        revision_sync.sync(layout, report, retry_failed=True)
    except (CommandError, OSError) as error:
        report(f"warning: {error}")
    node = settings.require(layout)
    if node.role == "worker" and (repairs := revisions.local_repairs(node)):  # other nodes have said so at their start
        report(f"warning: this node differs from the cluster in: {', '.join(repairs)}")
    if overrides := revisions.overrides(node):
        report(f"this node keeps its own value instead of the cluster's: {', '.join(overrides)}")


def _warn(message: str) -> None:
    click.echo(f"warning: {message}", err=True)
