"""Checks that pods will get the volumes of `skiff restore volumes`, which does not change their records."""

from contextlib import suppress
from functools import partial

from component_base.suggested_commands import shell_command
from contracts.volume_records import REPAIR_MESSAGE, VolumeRecord, how_to_choose
from kubelet.volumes.local_path_store import ClaimRecord, LocalPathVolumeStore, is_local_path_volume
from kubelet.volumes.volume_copies import VolumeCopies
from skiff.errors import CommandError
from skiff.node.config import settings
from skiff.node.supervisor import launch
from skiff.operations import inventory
from skiff.restore.restore_context import RestoreContext


def read(context: RestoreContext) -> None:
    """Sets `context.bound_volumes`. The restore must also work without the API."""
    layout, config = context.layout, settings.require(context.layout)
    if launch.supervisor_pid(layout):
        with suppress(CommandError):
            pods = inventory.call_api(config, layout, partial(inventory.list_active_node_pods, config.node_name))
            context.bound_volumes = inventory.call_api(config, layout, partial(inventory.bound_volumes, config, pods))
            return
    context.report("without the API, it is not checked whether pods get these volumes; see `skiff volumes status`")


def compare(context: RestoreContext) -> None:
    """Adds a problem for each volume that is still missing, or whose restored copy is not the current one."""
    store, own = LocalPathVolumeStore(context.volumes_directory), settings.require(context.layout).node_name
    for volume in filter(is_local_path_volume, context.bound_volumes):
        name, claim = volume["metadata"]["name"], ClaimRecord.from_pv(volume)
        copies, node = VolumeCopies(store, name), inventory.volume_node_name(volume)
        is_wanted = node == own and context.options.namespace in ("", claim.namespace)
        if context.downloads.get(name):
            record = VolumeRecord.parse(volume["metadata"].get("annotations"))
            reason = copies.mismatch(record) if node == own else f"it is on node {node} now"
            if reason not in ("", REPAIR_MESSAGE):  # that hold is reported already
                context.problems.append(
                    f"no pod gets the restored data of PVC {claim}, since {reason}; {how_to_choose(str(claim))}"
                )
        elif is_wanted and name not in context.source.volumes and not copies.is_live():
            command = shell_command("skiff restore pvc", claim)
            context.problems.append(f"PVC {claim} has no data here or in this node's backup; `{command}` finds others")
