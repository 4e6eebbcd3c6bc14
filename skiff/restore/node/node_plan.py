"""The plan of `skiff restore cluster` and `skiff restore volumes`, and its description. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import msgspec

from apimachinery import Obj, timestamps
from component_base.logs import escape_control_chars
from contracts import sized_volumes
from skiff.backup import host_paths
from skiff.restore.node import directory_plan, takeover, volume_plan
from skiff.restore.node.node_restore import DatastorePlan
from skiff.restore.node.outcome import Action, Outcome, Row
from skiff.restore.node.takeover import NewPlace, Takeover
from skiff.restore.node.volume_plan import Facts, Step


@dataclass(frozen=True, kw_only=True)
class Survey:
    """What was read from the backup and from this host."""

    facts: Facts
    #: The node whose part of the backup has the datastore, or the volumes.
    source: str
    volumes_directory: Path
    has_pool: bool = False
    #: This host's config.yaml and its `pool-size` in bytes, if it has that key.
    configured_pool: tuple[Path, int] | None = None
    #: None for `skiff restore volumes`.
    datastore: DatastorePlan | None = None
    #: Those of `takeover.PREFIXES` in the backup and its revocations, by key.
    objects: Mapping[str, Obj] = field(default_factory=dict)
    #: By the name of each host directory in the backup.
    targets: Mapping[str, directory_plan.Target] = field(default_factory=dict)
    #: Whether the state directory has a datastore, keys or settings.
    replaces_data: bool = False
    #: Whether a node has ever been started from it. Until then, this is a new host, also after a restore.
    has_run: bool = False
    #: What could not be read, and may have been a newer backup.
    problems: Sequence[str] = ()

    def with_answers(self, may_overwrite: bool, may_use_older: bool) -> "Survey":
        return replace(self, facts=replace(self.facts, may_overwrite=may_overwrite, may_use_older=may_use_older))


@dataclass(frozen=True)
class NodePlan:
    survey: Survey
    volumes: tuple[Step, ...]
    directories: tuple[Step, ...]

    @property
    def steps(self) -> tuple[Step, ...]:
        return *self.volumes, *self.directories

    @property
    def overwritten(self) -> list[str]:
        """The PVCs whose present data are replaced. Another worker's backup may lie about which they are."""
        facts, steps = self.survey.facts, [step for step in self.volumes if step.overwrites]
        return [str(facts.local[step.row.volume].claim) if facts.other_worker else step.row.label for step in steps]

    @property
    def datastore(self) -> DatastorePlan | None:
        """The survey's, with a pool that is large enough for the `sized` volumes of lost nodes."""
        datastore, facts = self.survey.datastore, self.survey.facts
        if datastore is None or (size := volume_plan.pool_size(facts, self.volumes)) == facts.pool_bytes:
            return datastore
        config = msgspec.structs.replace(datastore.config, pool_size=f"{size // sized_volumes.MIB}Mi")
        return replace(datastore, config=config)

    @property
    def problems(self) -> tuple[str, ...]:
        """Those that concern neither a single step nor a workload."""
        survey, datastore, problems = self.survey, self.datastore, list(self.survey.problems)
        if datastore and survey.facts.lost_nodes and survey.configured_pool:
            file, size = survey.configured_pool
            if size < datastore.config.pool_bytes:
                problems.append(
                    f"the pool in {file} may be too small for the restored `sized` volumes; "
                    f"before `skiff up`, set `pool-size: {datastore.config.pool_size}` there"
                )
        return tuple(problems)

    def takeover(self, rows: Sequence[Row]) -> Takeover:
        """Returns the changes to the datastore, given the result of each of the `steps`."""
        survey, facts = self.survey, self.survey.facts
        results = list(zip(self.steps, rows, strict=True))
        moved = [step for step, row in results if step.is_taken_over and row.action == step.row.action]
        missing = {row.label for row in rows if row.action == Action.MISSING and not row.volume}
        entries = directory_plan.entries(facts)
        labels = {step.row.label for step in moved if not step.row.volume}
        return Takeover(
            node=facts.node,
            lost_nodes=facts.lost_nodes,
            is_new_host=not survey.replaces_data,
            volumes={
                step.row.volume: NewPlace(step.generation, step.branch, str(survey.volumes_directory / step.row.volume))
                for step in moved
                if step.row.volume
            },
            directories=host_paths.in_backup(entry for entry in entries if entry.label in labels),
            missing_directories=host_paths.in_backup(entry for entry in entries if entry.label in missing),
        )

    def expected_outcome(self) -> Outcome:
        """Returns the result if nothing fails."""
        rows = tuple(step.row for step in self.steps)
        changes = takeover.preview(self.survey.objects, self.takeover(rows))
        return Outcome(rows, (*self.problems, *changes.problems))


def plan(survey: Survey) -> NodePlan:
    """Raises CommandError if a flag is wrong, or the owner has to choose a copy."""
    datastore = survey.datastore
    is_new_host = datastore is not None and (datastore.is_new_incarnation or not survey.has_run)
    return NodePlan(
        survey, volume_plan.plan(survey.facts), directory_plan.plan(survey.facts, survey.targets, is_new_host)
    )


def describe(planned: NodePlan) -> list[str]:
    """Returns a line for each thing that the restore does, and for each that it cannot do."""
    lines = [*_describe_nodes(planned), *(_describe_step(step, planned.survey.facts) for step in planned.steps)]
    changes = takeover.preview(planned.survey.objects, planned.takeover([step.row for step in planned.steps]))
    return [escape_control_chars(line) for line in (*lines, *changes.notes) if line]


def _describe_nodes(planned: NodePlan) -> Iterator[str]:
    survey, datastore = planned.survey, planned.datastore
    if survey.facts.other_worker:  # a loaded image takes the place of the registry's, for the pods of every namespace
        yield f"the images of worker {survey.source} are not restored on another node; build or load them again"
    if datastore is None:
        return
    kind = "a copy with its own CAs" if datastore.is_new_incarnation else "the cluster"
    yield f"this host becomes node {datastore.config.node_name} of {kind}, at {datastore.config.node_ip}"
    if survey.facts.lost_nodes:
        yield f"these nodes are removed and locked out: {', '.join(sorted(survey.facts.lost_nodes))}"
    if datastore.config.pool_bytes != survey.facts.pool_bytes:
        yield f"the pool gets {datastore.config.pool_size}, for their `sized` volumes"


def _describe_step(step: Step, facts: Facts) -> str:
    row = step.row
    title = f"PVC {row.label}" if row.volume else row.label
    if row.action == Action.MISSING:  # the table has the reason
        return f"{title}: missing"
    if not step.description:
        return f"{title} keeps its present data" if row.action == Action.KEEP else ""
    origin = f", from lost node {row.node}" if row.node != facts.node else ""
    remarks = ["; it is older than the datastore"] if step.is_older else []
    remarks += ["; this overwrites its present data"] if step.overwrites else []
    return f"{title}{origin}: {step.description}{''.join(remarks)}"


def describe_risk(planned: NodePlan) -> str:
    """Returns what the owner has to confirm; "" if this host has nothing to lose, and no other node is affected."""
    survey, datastore, sentences = planned.survey, planned.survey.datastore, []
    if datastore and survey.replaces_data:
        replaced = "datastore" if datastore.keeps_keys else "datastore, keys and settings"
        origin = "a backup" if datastore.is_same_cluster else "a backup of ANOTHER cluster"
        time = f" from {timestamps.format(datastore.backup.summary.time)}" if datastore.backup.summary.time else ""
        sentences.append(f"This stops the node and replaces its {replaced} with {origin}{time}.")
    if survey.facts.lost_nodes:
        names = ", ".join(sorted(survey.facts.lost_nodes))
        sentences.append(f"The applications of {names} will run on this host, with the data of the backup.")
    return " ".join(sentences)
