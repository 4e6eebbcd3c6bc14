"""Tells the user what the copy of a namespace lacks, and how to go on.

It reads the live objects, since a repeated restore does not change those that exist.
"""

from collections.abc import Callable

import msgspec

from apimachinery import Obj
from apimachinery.patch import merge_patch
from component_base.suggested_commands import shell_command
from kubeclient.rest import RestClient
from skiff.restore.namespace.copy_ownership import helm_release
from skiff.restore.namespace.namespace_copy import CopyPlan, Stopped

#: For one object.
MAX_REASONS, MAX_REASON_LENGTH = 10, 400


async def explain(plan: CopyPlan, report: Callable[[str], None], client: RestClient) -> list[str]:
    """Reports each object that is stopped or left out. Returns the problems that make the restore incomplete."""
    for stopped in plan.stopped:
        if live := await client.find(stopped.copy.path):
            report(_describe_stopped(stopped, live, plan.new))
    for entry in plan.revisions:
        report(f"the unused revision {entry.copy} is left out: it {entry.reason[:MAX_REASON_LENGTH]}")
    for entry in plan.left_out:
        if await client.find(entry.copy.path) is None:
            flags = shell_command("--keep-volumes --include", entry.copy)
            report(f"{entry.copy} is left out: {entry.reason}.\n    To copy it anyway, restore again with `{flags}`")
    problems = await _explain_helm(plan, report, client)
    for claim in plan.claims:
        if await client.find(claim.path) is None:
            problems.append(
                f"PVC {claim.name} is not copied: the backup lacks its data, and both copies would write to its "
                f"volume; create a PVC of that name on other storage in namespace {plan.new}"
            )
    report("the copy has the original's Secrets, and so the same access to databases and services elsewhere")
    return problems


def _describe_stopped(stopped: Stopped, live: Obj, namespace: str) -> str:
    copy = stopped.copy
    reasons = "; it ".join(reason[:MAX_REASON_LENGTH] for reason in stopped.reasons[:MAX_REASONS])
    if len(stopped.reasons) > MAX_REASONS:
        reasons += f"; and {len(stopped.reasons) - MAX_REASONS} more"
    if merge_patch.apply(live, stopped.stop) != live:
        return f"warning: {copy} is not stopped in namespace {namespace}; unless you have changed that, it {reasons}"
    if stopped.start == stopped.stop:
        return f"{copy} is stopped, as in the backup; if you start it, it {reasons}"
    patch = msgspec.json.encode(stopped.start).decode()
    command = shell_command("kubectl patch -n", namespace, copy, "--type=merge", "-p", patch)
    state = "has no load balancer" if copy.resource == "services" else "is stopped"
    advice = "Replace the pod, or accept that and run" if copy.resource == "pods" else "Change or accept that, then run"
    return f"{copy} {state}: it {reasons}.\n    {advice} `{command}`"


async def _explain_helm(plan: CopyPlan, report: Callable[[str], None], client: RestClient) -> list[str]:
    problems = []
    for name, resource in sorted({(helm_release(saved), saved.resource) for saved in plan.helm_revisions}):
        revisions = [
            saved for saved in plan.helm_revisions if (helm_release(saved), saved.resource) == (name, resource)
        ]
        selector = f"owner=helm,name={name}"
        existing = (await client.get(revisions[0].collection, {"labelSelector": selector}))["items"]
        if any(live.get("data") == saved.body["data"] for live in existing for saved in revisions):
            command = shell_command("kubectl delete -n", plan.new, resource, "-l", selector)
            problems.append(f"Helm release {name} of an earlier copy still describes the original; run `{command}`")
        elif not existing:
            driver = "HELM_DRIVER=configmap " if resource == "configmaps" else ""
            values = driver + shell_command("helm get values", name, "-n", plan.old, "-o", "yaml")
            install = driver + shell_command("helm upgrade --install", name, "CHART", "-n", plan.new, "-f", "VALUES")
            # Server-side apply would conflict with the restore, which manages every field that it has created.
            report(
                f"the records of Helm release {name} are left out: helm would change or delete the original.\n"
                f"    To manage the copy with helm, save `{values}` and change what refers to the original.\n"
                f"    Then `{install}` adopts the objects, and may start them; with Helm 4, add --server-side=false"
            )
    return problems
