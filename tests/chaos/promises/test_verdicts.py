"""The verdicts of the suite `promises-cluster` notice planted violations, and accept what is allowed."""

import pytest

from tests.chaos.promises.verdicts import job_violations, rollout_violations


def rollout_events(steps, max_unavailable):
    """A number sets `replicas`. `+a` creates a pod, `a` makes it ready, `!a` unready, and `-a` deletes it.

    A pod with a capital letter has an old version.
    """
    for revision, step in enumerate(steps.split(), 1):
        labels = {"app": "web", "version": "0" if step.isupper() else "1"}
        metadata = {"name": step[-1], "labels": labels, "resourceVersion": str(revision), "generation": revision}
        if step.isdigit():
            strategy = {"rollingUpdate": {"maxUnavailable": max_unavailable}}
            spec = {"replicas": int(step), "strategy": strategy, "template": {"metadata": {"labels": labels}}}
            yield {"type": "MODIFIED", "object": {"kind": "Deployment", "metadata": metadata, "spec": spec}}
            continue
        if step[0] == "-":
            metadata["deletionTimestamp"] = "2027-01-01T00:00:00Z"
        status = {"conditions": [{"type": "Ready", "status": str(step[0] not in "+!")}]}
        pod = {"kind": "Pod", "metadata": metadata, "status": status}
        yield {"type": "ADDED" if step[0] == "+" else "MODIFIED", "object": pod}


@pytest.mark.parametrize(
    ("steps", "max_unavailable", "expected"),
    [
        ("2 +a +b a b +c c -a +d d -b", 0, []),
        ("2 +a +b a b +c -a c", 0, ["web has 1 ready pods, and needs 2"]),
        ("2 +a +b a b !a", 0, ["web has 1 ready pods, and needs 2"]),
        ("2 +a +b a b +c -c", 0, []),
        ("3 +a +b +c a b c -a", "34%", []),
        ("3 +a +b +c a b c -a", "33%", ["web has 2 ready pods, and needs 3"]),
        ("3 +a +b +c a b c 1 -a -b -c", 0, ["web has 0 ready pods, and needs 1"]),
        ("2 +a +b a b 1 2 -a", 0, []),  # the deletion was decided for one replica
        ("1 +a a 3 +b +c b -a", 0, ["web has 1 ready pods, and needs 3"]),
        ("1 +a a 3 +B +C +D B -B", 0, []),  # the deletion was decided while B was starting
        ("1 +a a 3 +B +C +D B -B -a", 0, ["web has 0 ready pods, and needs 1"]),
        ("1 +a a 3 +B +C B C +d -B", 0, ["web has 2 ready pods, and needs 3"]),  # d may never start
        ("1 +a a 3 +B +C +D B -C -B", 0, ["web has 1 ready pods, and needs 3"]),
    ],
)
def test_a_ready_pod_may_only_go_above_the_bound(steps, max_unavailable, expected):
    events = reversed(list(rollout_events(steps, max_unavailable)))
    assert [report.splitlines()[0] for report in rollout_violations(events)] == expected


@pytest.mark.parametrize(
    ("phases", "runs", "expected"),
    [
        ("a:Running a:Succeeded b:Running b:Succeeded", "a b", ""),
        ("a:Running b:Running a:Succeeded b:Succeeded", "a b", "had 2 pods at once"),
        ("a:Succeeded b:Succeeded c:Pending", "a b", "needs 2 completions"),
        ("a:Succeeded b:Succeeded", "a b b", "in the ledger: ['a', 'b', 'b']"),
        ("a:Succeeded b:Succeeded", "a b c", "in the ledger: ['a', 'b', 'c']"),
        ("a:Succeeded b:Succeeded", "a", "in the ledger: ['a']"),
        ("", "", "needs 2 completions"),
    ],
)
def test_a_job_has_one_pod_and_one_run_for_each_completion(phases, runs, expected):
    events = [
        {"object": {"metadata": {"name": name, "labels": {"app": "job"}}, "status": {"phase": phase}}}
        for name, phase in (change.split(":") for change in phases.split())
    ]
    ledger = [f"job {name}" for name in runs.split()]
    reports = list(job_violations({"job": {"completions": 2, "parallelism": 1}}, events, ledger))
    assert len(reports) == bool(expected)
    assert expected in "".join(reports)
