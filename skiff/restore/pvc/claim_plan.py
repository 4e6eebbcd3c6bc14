"""Decides which copy each volume of a restore gets. It only lists the repositories, and prompts for nothing."""

from functools import partial

from msgspec.structs import replace

from apimachinery import Obj
from contracts.backup_manifests import WHOLE_VOLUME, Manifest
from contracts.volume_records import LIVE, JsonStruct
from skiff.backup import exclusions
from skiff.errors import CommandError
from skiff.repository import branches, recovery_choice
from skiff.repository.recovery_choice import Candidate, Choice, DoubtfulChoiceError, Goal, NoCopyError, use_flag
from skiff.repository.repository import cluster_id_of
from skiff.restore.pvc.claim_survey import Survey, Target
from skiff.restore.request import RestoreRequest


class Source(JsonStruct, frozen=True, kw_only=True):
    """The copy that a volume gets."""

    #: The ID of a backup, or the name of a copy on `node`.
    name: str
    is_backup: bool
    node: str
    #: The volume that it is a copy of.
    volume: str
    #: The bytes that its download takes.
    size: int = 0
    #: Volumes with the same value were captured together.
    group: str = ""


class PlannedVolume(JsonStruct, frozen=True, kw_only=True):
    name: str
    #: NAMESPACE/PVC.
    claim: str
    #: Where it is. A restore fails unless it still has this UID and generation.
    node: str
    uid: str = ""
    generation: int = 0
    #: The PersistentVolume to create, instead of a UID.
    body: Obj | None = None
    #: For a `sized` volume, its capacity in bytes.
    capacity: int = 0
    #: Volumes with the same value share a pod.
    group: str = ""
    #: Whether it has data, or may have some on another node.
    has_data: bool = False
    #: Whether its own node is known to have some.
    is_present: bool = False
    #: See `Inventory`.
    is_mounted: bool = False
    last_pod: str = ""
    #: None if it keeps what it has.
    source: Source | None = None
    #: Why it gets no data.
    error: str = ""


class ClaimPlan(JsonStruct, frozen=True, kw_only=True):
    volumes: tuple[PlannedVolume, ...] = ()
    #: The node for the data; by default, each volume's own.
    destination: str = ""
    #: What the owner is shown, and what is known to go wrong.
    lines: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()

    @property
    def overwritten(self) -> list[str]:
        """The PVCs whose present data are replaced, which needs a confirmation."""
        return [volume.claim for volume in self.volumes if volume.source and volume.has_data]

    def describe_overwritten(self) -> list[str]:
        """Returns `overwritten` for a prompt, which must not claim data that were not found."""
        doubt = " (none were found on its node, but another node may have a copy)"
        volumes = (volume for volume in self.volumes if volume.source and volume.has_data)
        return [volume.claim if volume.is_present else volume.claim + doubt for volume in volumes]

    @property
    def backups(self) -> set[str]:
        """The IDs of the backups that it reads."""
        return {volume.source.name for volume in self.volumes if volume.source and volume.source.is_backup}

    def keeping_data(self) -> "ClaimPlan":
        """Returns the plan for an owner who has declined to overwrite anything."""
        volumes = (replace(volume, source=None) if volume.has_data else volume for volume in self.volumes)
        kept = (f"PVC {claim} keeps its data after all" for claim in self.overwritten)
        return replace(self, volumes=tuple(volumes), lines=(*self.lines, *kept))


def plan(request: RestoreRequest, survey: Survey) -> ClaimPlan:
    """Blocks while the repositories are listed. Raises CommandError if the owner has to choose a copy."""
    volumes, lines, doubts = [], [], []
    wanted = [target for target in survey.targets if target.saved.claims.isdisjoint(request.options.skip_volumes)]
    from_backups: dict[str, tuple[str, Candidate]] = {}
    for target in survey.targets:
        planned = _unchanged(target, survey.groups.get(target.volume.name, ""))
        try:
            if target in wanted and (choice := _choose(request, survey.origin.manifest, target)):
                note = exclusions.describe_restore(choice.chosen.excluded, target.present is not None)
                lines.append(f"PVC {target.volume.claim}: {choice}{note}")
                planned = replace(planned, source=_source(request, target, choice))
                if planned.source and planned.source.is_backup:
                    from_backups[planned.source.volume] = target.claim, choice.chosen
        except NoCopyError as error:
            planned = replace(planned, error=str(error))
            lines.append(f"PVC {target.volume.claim} cannot be restored: {error}")
        except DoubtfulChoiceError as error:
            doubts.append(f"PVC {target.claim}: {error.explain(partial(use_flag, target.claim))}")
        volumes.append(planned)
    if doubts := doubts or _check_groups(request, from_backups):
        skip = ["`--skip-volume NAMESPACE/PVC` leaves one out."] if len(wanted) > 1 else []
        raise CommandError("\n  ".join(["nothing was restored, since you have to choose:", *doubts, *skip]))
    return ClaimPlan(
        volumes=tuple(volumes),
        destination=request.options.destination,
        lines=tuple(lines),
        problems=tuple(survey.problems),
    )


def _unchanged(target: Target, group: str) -> PlannedVolume:
    volume = target.volume
    return PlannedVolume(
        name=volume.name,
        claim=str(volume.claim),
        node=volume.node,
        uid=volume.uid if target.exists else "",
        generation=volume.record.generation,
        body=None if target.exists else volume.body,
        capacity=volume.claim.capacity if volume.claim.is_sized else 0,
        group=group,
        has_data=target.present is not None or target.may_have_other_copy,
        is_present=target.present is not None,
        is_mounted=target.is_mounted,
        last_pod=target.last_pod,
    )


def _source(request: RestoreRequest, target: Target, choice: Choice) -> Source | None:
    """Returns None if the choice is what the target has already."""
    copy = choice.chosen
    is_excluded = WHOLE_VOLUME in copy.excluded
    if is_excluded and request.options.claim and (target.present or target.is_renamed):
        raise CommandError(f"PVC {target.claim} is excluded from {choice}; pass an older --backup")
    if copy == target.present or (target.present and is_excluded):
        return None
    source = Source(name=copy.name, is_backup=bool(copy.entries), node=copy.node, volume=copy.volumes[0])
    if copy.entries:
        return replace(source, size=copy.entries[0].allocatedBytes, group=copy.entries[0].group)
    return source


def _choose(request: RestoreRequest, manifest: Manifest | None, target: Target) -> Choice | None:
    """Returns None if the target just keeps what it has."""
    options, present = request.options, target.present
    if manifest is None:
        if present or target.may_have_other_copy:
            return None
        raise NoCopyError("its node has no data, and a backup file has no volumes; use a --repository")
    requested = options.copies.get(str(target.volume.claim)) or options.requested_copy(target.claim)
    if present and options.overwrite is False:
        if requested != present.name and not target.saved.claims.isdisjoint(options.copies):
            raise CommandError(f"--use: PVC {target.volume.claim} has data, which --keep-volumes keeps; omit one flag")
        if target.is_renamed:
            return None
        requested = present.name
    # Data in the trash are newer than the backup, so they are only replaced on request.
    replaces = options.overwrite or target.is_renamed or (present and target.exists)
    claims = {target.last_volume: target.claim}
    backup_id = "" if "." in requested or requested == LIVE else requested
    candidates = [*target.copies, *request.backups.candidates(manifest.clusterId, claims, backup_id)]
    candidates += [present] if present and not target.is_renamed else []
    current = branches.last_recorded(request.backups.seen(manifest.clusterId))
    if target.branch is not None and manifest.clusterId == cluster_id_of(request.layout):
        current[target.last_volume] = target.branch
    goal = Goal.OVERWRITE if replaces else Goal.RECOVER
    choice = recovery_choice.choose(candidates, tuple(claims), goal, requested, current)
    if target.branch is None and choice.chosen.entries and not requested:
        recovery_choice.check_not_rolled_back(choice.chosen, candidates)
    return choice


def _check_groups(request: RestoreRequest, chosen: dict[str, tuple[str, Candidate]]) -> list[str]:
    """Returns a doubt for each PVC whose backup was captured together with a PVC that gets another backup.

    `chosen` has the PVC and its backup by the saved volume's name.
    """
    doubts = []
    for claim, copy in chosen.values():
        group = "" if request.options.requested_copy(claim) else copy.entries[0].group
        for entry in request.backups.find(copy.name).volumes if group else ():
            if entry.group == group and entry.name in chosen and chosen[entry.name][1].name != copy.name:
                doubts.append(
                    f"PVC {claim} belongs with PVC {entry.claim}, but they would come from different backups. Pass "
                    f"`--backup {copy.short_name}` for both, or accept that with `{use_flag(claim, copy.short_name)}`"
                )
    return doubts
