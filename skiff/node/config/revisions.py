"""Combines a revision of the cluster's settings with a node's own. Pure.

`ClusterSettings` has the effective values, and the node's copy of the revision. A mirror or flag that differs from the
copy is an override, and survives the next revision. Any other difference is a local repair, and does not.
"""

import hashlib
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from msgspec.structs import replace

from skiff.errors import CommandError
from skiff.node.config import cluster_values
from skiff.node.config.cluster_values import KEYS, LAYERED_FIELDS, UNIFORM_FIELDS, ClusterValues, Revision, entry_name
from skiff.node.config.settings import ClusterSettings

APPLY_COMMAND = "`skiff config apply FILE`"
#: For each setting. A file with a value that is older still counts as edited.
MAX_REPLACED_VALUES = 50
#: Flags that name one node, locate its data, or decide whether others can read what it writes. Going back to the
#: previous value would not undo their effect.
NODE_ONLY_FLAGS = frozenset("""
    etcd.name etcd.data-dir etcd.wal-dir etcd.force-new-cluster etcd.initial-cluster etcd.initial-cluster-state
    etcd.initial-advertise-peer-urls etcd.advertise-client-urls
    apiserver.advertise-address apiserver.etcd-prefix apiserver.etcd-servers apiserver.etcd-servers-overrides
    apiserver.encryption-provider-config apiserver.service-cluster-ip-range
    controller_manager.cluster-cidr controller_manager.service-cluster-ip-range
    controller_manager.leader-elect-identity scheduler.leader-elect-identity
    kubelet.hostname-override kubelet.node-ip kubelet.root-dir kubelet.cert-dir kubelet.volumes-dir kubelet.cgroup-root
    kubelet.container-runtime-endpoint cri_shim.root cri_shim.state cri_shim.snapshotter cri_shim.hostname-override
    csi_driver.node-name csi_driver.kubelet-root csi_driver.volumes-dir csi_driver.pool-file
    kube_proxy.hostname-override kube_proxy.node-ip kube_proxy.node-external-ip
""".split())  # noqa: SIM905  # fmt: skip


def is_node_only(flag: str) -> bool:
    return flag.replace("_", "-") in {name.replace("_", "-") for name in NODE_ONLY_FLAGS}


def can_be_undone(before: ClusterSettings, after: ClusterSettings) -> bool:
    """Returns whether the settings differ in values that a revision can have, and in no flag that it cannot have."""
    flags = before.extra_config.items() ^ after.extra_config.items()
    if any(is_node_only(flag) for flag, _ in flags):
        return False
    return bool(effective_values(before).differences(effective_values(after)))


def check_values(values: ClusterValues) -> None:
    """Raises CommandError if a component flag cannot be the cluster's."""
    components = *cluster_values.CONTROL_PLANE_COMPONENTS, *cluster_values.WORKER_COMPONENTS
    for flag in values.extra_config:
        if (component := cluster_values.component_of(flag)) not in components:
            raise CommandError(f"--extra-config: unknown component {component!r}; choose from: {', '.join(components)}")
        if is_node_only(flag):
            raise CommandError(
                f"--extra-config: {flag} cannot be changed node by node and undone, so it cannot be the cluster's; "
                "remove it here, and pass it to `skiff up` on the nodes that need it"
            )


def effective_values(node: ClusterSettings) -> ClusterValues:
    """Returns the values with which the node runs, including its overrides."""
    values = {name: getattr(node, name) for name in KEYS} | {"profile": node.profile or "default"}
    return ClusterValues(**values)


def _applicable(values: ClusterValues, node: ClusterSettings) -> ClusterValues:
    """Leaves out what has no effect on this node. Docker has its own list of mirrors."""
    values = values.for_role(node.role)
    return replace(values, registry_mirrors={}) if node.container_runtime == "docker" else values


def received_values(node: ClusterSettings) -> ClusterValues:
    """Returns the part of the node's revision that applies to it; the defaults if it has none."""
    return _applicable(node.revision.values, node) if node.revision else ClusterValues()


def shared_values(node: ClusterSettings) -> ClusterValues:
    """Returns the cluster's values according to this node: with its local repairs, but without its overrides."""
    received = received_values(node)
    kept = {
        field: {key: value for key, value in getattr(received, field).items() if key in getattr(node, field)}
        for field in LAYERED_FIELDS
    }
    return replace(effective_values(node), **kept).for_role(node.role)


def local_repairs(node: ClusterSettings) -> list[str]:
    """Returns the names of the cluster's settings in which the node differs from its revision."""
    return shared_values(node).differences(received_values(node)) if node.revision else []


def overrides(node: ClusterSettings) -> list[str]:
    """Returns the names of the cluster's mirrors and flags for which the node has another value."""
    effective = effective_values(node).by_name()
    return [name for name, value in shared_values(node).by_name().items() if " " in name and effective[name] != value]


def take(node: ClusterSettings, revision: Revision) -> ClusterSettings:
    """Returns the node's settings with a verified revision. Raises CommandError if it must not take it."""
    if revision.role != node.role:
        raise CommandError(f"revision {revision.number} is for {revision.role} nodes, but this is a {node.role} node")
    if not revision.supersedes(node.revision):
        raise CommandError(f"revision {revision.number} is not newer than this node's")
    before, after = received_values(node), _applicable(revision.values, node)
    differing = after.differences(shared_values(node))
    changes: dict[str, Any] = {name: getattr(after, name) for name in UNIFORM_FIELDS if KEYS[name] in differing}
    for field in LAYERED_FIELDS:
        inherited = getattr(before, field)
        own = {key: value for key, value in getattr(node, field).items() if inherited.get(key) != value}
        # Existing entries keep their place, since a component restarts if the order of its flags changes.
        entries = {**getattr(after, field), **own}
        changes[field] = {key: entries[key] for key in (*getattr(node, field), *entries) if key in entries}
    taken = replace(node, revision=revision, **changes)
    return record_replaced(node, taken, effective_values(node).differences(effective_values(taken)))


def take_unattended(node: ClusterSettings, revision: Revision) -> ClusterSettings:
    """Like `take`, for a node that joins or returns. Nobody has seen a plan, so a profile of its own stays hardened."""
    taken = replace(take(node, revision), final_revision=revision)
    was_inherited = node.revision is not None and node.revision.values.profile == "hardened"
    if node.profile == "hardened" and taken.profile != "hardened" and not was_inherited:
        return replace(taken, profile="hardened", classic_tokens=node.classic_tokens)
    return taken


def after_restore(node: ClusterSettings, incarnation: str, now: float) -> ClusterSettings:
    """Returns a restored node's settings with a revision that supersedes those of the surviving nodes.

    They may have one even if the backup has none. Values whose rollout had not succeeded are dropped, unless it was
    the first: the earlier values are then unknown. The start is no trial, so a node that is behind keeps its values.
    """
    known = node.revision, node.final_revision
    kept = _last_successful(node)
    revision = successor(kept.values if kept else shared_values(node), known, incarnation)
    revision = replace(revision, epoch=max(revision.epoch + 1, int(now)))
    if kept not in (None, node.revision):
        node = take(node, revision)
    return replace(node, revision=revision, final_revision=revision)


def _last_successful(node: ClusterSettings) -> Revision | None:
    """Returns the earlier of the node's revision and the last one whose rollout it knows to have succeeded."""
    if node.final_revision and node.final_revision.supersedes(node.revision):
        return node.revision
    return node.final_revision


def restore_warnings(node: ClusterSettings) -> list[str]:
    """Returns a warning if `after_restore` gives all nodes other values than those of the last successful rollout."""
    final = node.final_revision
    if final is None and node.revision:
        return [
            f"warning: all nodes get revision {node.revision.number} of the cluster's settings, whose rollout is not "
            "known to have succeeded; check `skiff config view --cluster`"
        ]
    if final and final.supersedes(node.revision):
        values = node.revision.values if node.revision else shared_values(node)
        if names := values.differences(final.values):
            return [
                f"warning: this node had not taken revision {final.number} of the cluster's settings, so all nodes "
                f"go back in: {', '.join(names)}. To change these again, run {APPLY_COMMAND}"
            ]
    return []


def is_final(node: ClusterSettings) -> bool:
    """Returns whether the node has a revision, and knows that its rollout has succeeded."""
    return node.revision is not None and node.revision == node.final_revision


def with_shared_fields(node: ClusterSettings, source: ClusterSettings) -> ClusterSettings:
    """Returns the node's settings with everything that a revision can change taken from `source`."""
    # With its earlier digest, a file whose values were undone counts as not applied.
    fields = *KEYS, "revision", "replaced_values", "config_digest", "config_keys"
    return replace(node, **{name: getattr(source, name) for name in fields})


def successor(values: ClusterValues, known: Iterable[Revision | None], incarnation: str) -> Revision:
    """Returns a revision that supersedes all the `known` ones."""
    earlier = [revision for revision in known if revision is not None]
    return Revision(
        number=max((revision.number for revision in earlier), default=0) + 1,
        epoch=max((revision.epoch for revision in earlier), default=0),
        incarnation=incarnation,
        values=values,
    )


def digest(name: str, value: str) -> str:
    return hashlib.sha256(f"{name}={value}".encode(errors="replace")).hexdigest()[:16]


def comparable_digests(node: ClusterSettings) -> dict[str, str]:
    """Returns, by name, the digests of the values in which control-plane nodes without a revision should agree."""
    flags = {
        flag: value
        for flag, value in node.extra_config.items()
        if cluster_values.component_of(flag) in ("apiserver", "controller_manager", "scheduler")
        and not is_node_only(flag)
    }
    values = replace(effective_values(node), registry_mirrors={}, extra_config=flags)
    return {name: digest(name, value) for name, value in values.by_name().items()}


def disagreements(digests: Mapping[str, Mapping[str, str]]) -> dict[str, list[list[str]]]:
    """Takes each node's `comparable_digests`. For each setting that differs, returns the groups of nodes that agree."""
    result = {}
    for setting in sorted({setting for values in digests.values() for setting in values}):
        groups: dict[str | None, list[str]] = {}
        for name, values in sorted(digests.items()):
            groups.setdefault(values.get(setting), []).append(name)
        if len(groups) > 1:
            result[setting] = list(groups.values())
    return result


def record_replaced(before: ClusterSettings, after: ClusterSettings, names: Iterable[str]) -> ClusterSettings:
    """Returns `after` with a record of the values that these settings had `before`."""
    old = effective_values(before).by_name()
    replaced = dict(after.replaced_values)
    for name in old.keys() & set(names):
        digests = dict.fromkeys((*replaced.get(name, ()), digest(name, old[name])))
        replaced[name] = tuple(digests)[-MAX_REPLACED_VALUES:]
    return replace(after, replaced_values=dict(sorted(replaced.items())))


def ignore_replaced(
    existing: ClusterSettings, requested: ClusterSettings, fields: Collection[str], is_unchanged: bool
) -> tuple[ClusterSettings, list[str]]:
    """Keeps an older configuration file from undoing a later change.

    `fields` are those that the file has decided, and it `is_unchanged` if the node has applied it before.
    Returns the settings, and the names of the values that are ignored. Records that the file no longer matches are
    dropped, so that a later edit can go back to such a value.
    """
    keys = {KEYS[field] for field in fields}
    present, in_file = effective_values(existing).by_name(), effective_values(requested).by_name()
    replaced = {}
    ignored = []
    records = dict(existing.replaced_values)
    if is_unchanged and existing.revision:  # a flag may have replaced the file's value before there were revisions
        records = dict.fromkeys(keys, ()) | records
    for name, digests in records.items():
        if name.partition(" ")[0] not in keys:
            replaced[name] = digests
            continue
        if name not in in_file or in_file[name] == present.get(name):
            continue
        # The node has never had the file's value if a flag took precedence. A mirror or flag would be its override.
        if digest(name, in_file[name]) in digests or (is_unchanged and name in keys):
            replaced[name] = (digest(name, in_file[name]),)
            ignored.append(name)
    changes: dict[str, Any] = {field: getattr(existing, field) for field in UNIFORM_FIELDS if KEYS[field] in ignored}
    for field in LAYERED_FIELDS:
        saved = getattr(existing, field)
        changes[field] = {}
        for key, value in getattr(requested, field).items():
            if entry_name(field, key) not in ignored:
                changes[field][key] = value
            elif key in saved:
                changes[field][key] = saved[key]
    return replace(requested, replaced_values=replaced, **changes), ignored


def keep_inherited(existing: ClusterSettings, requested: ClusterSettings, removed: Collection[str]) -> ClusterSettings:
    """Puts back the cluster's mirrors and flags, which a node's own list omits.

    `removed` are the names of entries that the user has removed one by one. That removes an override if there is one,
    and otherwise the cluster's entry.
    """
    changes = {}
    for field in LAYERED_FIELDS:
        inherited = getattr(shared_values(existing), field)
        saved: Mapping[str, str] = getattr(existing, field)
        entries = dict(getattr(requested, field))
        for key, value in inherited.items():
            if entry_name(field, key) not in removed or saved[key] != value:
                entries.setdefault(key, value)
        # Existing entries keep their place; see `take`.
        order = (*saved, *entries) if inherited else tuple(entries)
        changes[field] = {key: entries[key] for key in order if key in entries}
    return replace(requested, **changes)


def changes_to_cluster(existing: ClusterSettings, requested: ClusterSettings) -> list[str]:
    """Returns the names of the cluster's settings that `requested` changes, other than back to its revision."""
    changed = shared_values(existing).differences(shared_values(requested))
    if existing.revision is None:
        return changed
    return [name for name in changed if name in local_repairs(requested)]
