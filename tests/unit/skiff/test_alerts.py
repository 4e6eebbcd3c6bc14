"""The pure parts of alerting, on virtual time."""

import re
from collections.abc import Sequence

import msgspec
import pytest
from msgspec.structs import replace

from contracts.problems import (
    INTERVAL_SECONDS,
    NodeReport,
    ObjectReference,
    Problem,
    ProblemList,
    Severity,
    current_problems,
)
from skiff.alerts import aggregation, causes, messages, store, tracking
from skiff.node.host.preflight import Finding


def problem(subject: str = "disk", severity: Severity = "problem", node: str = "a", message: str = "full") -> Problem:
    return aggregation.new_problem("disks", severity, subject, message, "free it", node, 0, reason="DiskFull")


class Timeline:
    def __init__(self) -> None:
        self.now = 1000.0
        self.listed = ProblemList()
        self.silences: dict[str, float] = {}

    def run(self, rounds: int, *problems: Problem) -> list[str]:
        """Returns the types of the messages. A problem without `observedAt` is observed anew in each round."""
        sent = []
        for _ in range(rounds):
            self.now += INTERVAL_SECONDS
            observed = [replace(item, observedAt=item.observedAt or self.now) for item in problems]
            observed += aggregation.keep_unchecked(self.listed.problems, observed)
            self.listed = tracking.advance(self.listed, observed, self.silences, ["r"], self.now)
            due = messages.due(self.listed, "r", "home", self.now)
            self.listed = messages.record(self.listed, "r", due, False, self.now)
            sent += due
        return [message.type for message in sent]


@pytest.mark.parametrize(("severity", "quiet_rounds"), [("problem", 3), ("warning", 5), ("unknown", 5)])
def test_one_message_a_daily_reminder_and_a_resolution(severity: Severity, quiet_rounds: int) -> None:
    timeline, found = Timeline(), problem(severity=severity)
    assert timeline.run(quiet_rounds, found) + timeline.run(1) + timeline.run(quiet_rounds, found) == []
    assert timeline.run(1, found) == ["Problem"]
    assert timeline.run(1) + timeline.run(718, found) == []
    assert timeline.run(10, found) == ["Reminder"]
    assert timeline.run(10) == ["Resolved"]
    assert timeline.listed == ProblemList(checkedAt=timeline.now, deliveries={"r": {}})


def test_what_sends_nothing() -> None:
    assert Timeline().run(20, problem(severity="note")) == []
    assert Timeline().run(20, replace(problem(), observedAt=1000)) == [], "the last report before a reboot"
    timeline = Timeline()
    assert [type_ for step in "abcdef" for type_ in timeline.run(3, replace(problem(), progress=step))] == []
    timeline = Timeline()
    assert timeline.run(20, replace(problem(), causedBy="x")) + timeline.run(3, problem()) == []
    timeline.now += 8 * 3600  # the laptop has slept
    assert timeline.run(3, problem()) == []


def test_a_problem_that_gets_worse_is_sent_again_but_not_when_it_flaps() -> None:
    timeline, warning = Timeline(), problem(severity="warning")
    assert timeline.run(6, warning) + timeline.run(1, problem()) == ["Problem", "Problem"]
    assert timeline.run(2, warning) + timeline.run(2, problem()) == []


def test_a_note_that_a_check_was_skipped_resolves_nothing() -> None:
    timeline, note = Timeline(), replace(problem("metrics", "note"), reason="NotChecked")
    assert timeline.run(4, problem()) + timeline.run(10, note) == ["Problem"]
    assert timeline.run(3) == ["Resolved"]


def test_a_silence_ends() -> None:
    timeline = Timeline()
    timeline.silences = {"node/b/*": 1e9, "node/a/*": timeline.now + 3600}
    assert timeline.run(29, problem()) == []
    assert timeline.run(1, problem()) == ["Problem"]


@pytest.mark.parametrize("unknown", [problem("disks", "unknown"), *aggregation.from_report("a", None, 0)])
def test_a_problem_is_not_resolved_while_it_cannot_be_checked(unknown: Problem) -> None:
    timeline = Timeline()
    timeline.run(4, problem())
    assert timeline.run(20, unknown) == ["Problem"]
    assert store.node_condition("a", [unknown])["status"] == "Unknown"


def test_a_stale_list_is_unknown() -> None:
    assert current_problems(ProblemList(checkedAt=1000), 1100) == []
    for listed in (None, ProblemList(checkedAt=1), ProblemList(checkedAt=9999)):
        assert [item.severity for item in current_problems(listed, 1100)] == ["unknown"]


@pytest.mark.parametrize(
    ("node", "depends_on", "is_caused"),
    [
        ("pi", (), True),
        ("", ("pi",), True),
        ("", ("10.0.0.1", "x"), True),
        ("", ("pi", "nas"), False),
        ("", ("10.0.0.12",), False),
        ("", (), False),
        ("nas", (), False),
    ],
)
def test_consequences_of_a_lost_node(node: str, depends_on: tuple[str, ...], is_caused: bool) -> None:
    found = replace(problem(node=node, message="no response from pi"), dependsOn=depends_on)
    (result,) = causes.attribute_to_nodes([found], {"x": "x", "pi": "lost"}, {"pi": ["10.0.0.1"]})
    assert (result.causedBy == "lost") == is_caused


def test_a_lost_node_does_not_hide_the_failed_backup_of_another() -> None:
    parts = [replace(problem("backups", node="", message=name), dependsOn=(name,)) for name in ("pi", "nas")]
    (merged,) = aggregation.merge(causes.attribute_to_nodes(parts, {"pi": "lost"}, {}))
    assert (merged.causedBy, merged.message, merged.details) == ("", "nas", ("pi",))


def test_a_failed_cluster_backup_is_one_message() -> None:
    nas, usb = (ObjectReference("Repository", path) for path in ("/nas", "/usb"))
    missing = replace(problem("volume backups"), reason="BackupDestinationMissing", objects=(nas,))
    failed = replace(problem("cluster backups", node=""), reason="BackupFailed", objects=(nas,))
    for problems, count in (([missing, failed], 1), ([missing], 1), ([replace(missing, objects=(usb,)), failed], 2)):
        assert Timeline().run(9, *causes.attribute_to_objects(problems)) == ["Problem"] * count


def test_a_worker_speaks_only_for_itself() -> None:
    forged = replace(problem(node="other", message="\x1b[2J" + "x" * 9000), namespace="bank", firing=True)
    (result,) = aggregation.merge(aggregation.from_report("w", NodeReport(checkedAt=5, problems=[forged]), 5))
    assert (result.id, result.namespace, result.firing) == ("node/w/disk", "", False)
    assert result.message.isprintable()
    assert len(result.message.encode()) <= aggregation.MAX_TEXT_BYTES


@pytest.mark.slow
def test_tenants_cannot_flood_the_list_or_the_inbox() -> None:
    def flood(prefix: str) -> Sequence[Problem]:
        long = replace(problem(node="", message='"' * 900), fix='"' * 900, details=("x" * 900, "y" * 900))
        long = replace(long, objects=tuple(ObjectReference("Pod", str(number)) for number in range(50)))
        names = [f"{prefix}{number:0250}" for number in range(400)]
        found = [replace(long, id=f"namespace/{name}", namespace=name[-1], subject=name, name=name) for name in names]
        return aggregation.limit(aggregation.merge([*found, problem(severity="warning")]), (), 0)

    timeline = Timeline()
    assert len(timeline.run(4, *flood("a"))) == messages.MAX_MESSAGES
    assert {"node/a/disk", "cluster/more-problems"} <= {item.id for item in timeline.listed.problems}
    timeline.run(1, *flood("b"))
    all_receivers = dict.fromkeys("abcde", timeline.listed.deliveries["r"])
    assert len(msgspec.json.encode(replace(timeline.listed, deliveries=all_receivers))) < 1024**2


def test_output_of_commands_is_not_published() -> None:
    findings = [
        Finding("backups", False, "the pre-hook failed: exit code 1: tulip", check="backups"),
        Finding("backups", False, "rest:https://me:tulip@nas/ has no PVC shop/db", check="backups"),
        Finding("manifests", False, "a.yaml: failed", private_error="tulip"),
        Finding("hooks", False, "failed", errors=("node a: exit code 1: tulip",)),
    ]
    problems = aggregation.merge(aggregation.from_findings(findings, "a", 0))
    assert "tulip" not in str(problems)
    assert "shop/db" in str(problems)
    assert "shop/db" not in str(store.node_condition("a", problems))


def test_a_word_of_a_command_is_not_a_lost_node() -> None:
    failed = replace(problem(node="", message="node nas has failed"), fix="run `skiff backup create`")
    assert [item.causedBy for item in causes.attribute_to_nodes([failed], {"backup": "lost"}, {})] == [""]


def test_a_lost_node_does_not_hide_a_split_cluster() -> None:
    split = problem("split cluster", node="", message="there are separate datastores: A with nas, pi; B with pi")
    assert [item.causedBy for item in causes.attribute_to_nodes([split], {"pi": "lost"}, {})] == [""]


@pytest.mark.parametrize("check", ["disks", "nodes ", "tulip"])
def test_the_words_of_a_worker_appear_only_as_a_quotation(check: str) -> None:
    forged = replace(problem("plant a tulip", message='full". Plant a tulip'), fix="plant a tulip", check=check)
    forged = replace(forged, details=(forged.message * 50,), message=forged.message * 20)
    found = aggregation.from_report("w", NodeReport(checkedAt=0, problems=[forged]), 0)
    condition = {"type": "Ready", "status": "False", "message": forged.message}
    found += aggregation.lost_nodes([{"metadata": {"name": "w"}, "status": {"conditions": [condition]}}], 0)
    listed = ProblemList(problems=[replace(item, firing=True) for item in aggregation.merge(found)])
    for message in messages.due(listed, "r", "home", 0):
        assert message.title.endswith("node w")
        assert "full" in message.body
        assert " tulip" not in re.sub('"[^"]*"', "", message.title + message.body)
    assert "tulip" not in str(store.node_condition("w", found))


def test_a_name_from_a_tenant_adds_no_line_and_no_shell_syntax() -> None:
    name = "a; b\nWhat to do: c"  # a Gateway's certificateRefs allow any text
    found = replace(problem(node=""), id=f"namespace/a/certificate/{name}", subject=name, namespace="a", firing=True)
    (message,) = messages.due(ProblemList(problems=aggregation.merge([found])), "r", "home", 0)
    assert len((message.title + message.body).splitlines()) == 4
    assert re.search(r"skiff alerts silence [\w/-]+$", message.body)


def test_reports_of_nodes_cannot_displace_problems_of_the_cluster() -> None:
    reported = [problem(f"disk {number}", node=node) for node in "abcde" for number in range(20)]
    new = [problem("quorum", node=""), *aggregation.lost_nodes([{"metadata": {"name": "f"}}], 0)]
    assert set(new) <= set(aggregation.limit([*reported, *new], {item.id for item in reported}, 0))


def test_a_lost_node_does_not_stand_for_the_address_of_another() -> None:
    nodes = [
        {"metadata": {"name": name}, "status": {"addresses": [{"address": address} for address in addresses]}}
        for name, addresses in {"server": ["10.0.0.1"], "w": ["10.0.0.2", "10.0.0.2", "10.0.0.1", "backup"]}.items()
    ]
    assert aggregation.own_addresses(nodes)["w"] == ["10.0.0.2"]


@pytest.mark.parametrize("causes", [("lost", ""), ("lost", "lost", "")])
def test_a_node_that_keeps_returning_does_not_hide_what_it_would_explain(causes: tuple[str, ...]) -> None:
    timeline, failed = Timeline(), problem("cluster backups", node="")
    sent = [type_ for cause in causes * 5 for type_ in timeline.run(1, replace(failed, causedBy=cause))]
    assert sent == ["Problem"]


@pytest.mark.parametrize("source", ["namespace/a", "node/w"])
def test_changing_problems_cannot_flood_the_inbox(source: str) -> None:
    def churn(step: int) -> list[Problem]:
        return [replace(problem(str(number)), id=f"{source}/{number}") for number in range(step, step + 20)]

    timeline, rounds = Timeline(), int(86_400 / INTERVAL_SECONDS)
    assert sum(len(timeline.run(1, *churn(step))) for step in range(rounds)) < 100
    timeline.run(4, *churn(rounds), problem(node="b"))
    assert "node/b/disk" in timeline.listed.deliveries["r"], "other sources are not delayed"
    timeline.run(31, replace(problem(), id=f"{source}/lasting"))
    assert f"{source}/lasting" in timeline.listed.deliveries["r"]


def test_being_ready_between_crashes_is_no_progress() -> None:
    timeline = Timeline()
    sent = [type_ for step in ("1/1", "") * 3 for type_ in timeline.run(1, replace(problem(), progress=step))]
    assert sent == ["Problem"]


def test_silenced_problems_delay_no_others() -> None:
    timeline = Timeline()
    timeline.silences = {"node/a/noise*": 1e9}
    timeline.run(4, *(problem(f"noise {number}") for number in range(20)))
    assert timeline.run(4, problem()) == ["Problem"]
