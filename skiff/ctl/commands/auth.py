"""The `auth` commands (can-i, whoami, reconcile) and `certificate approve` and `deny`."""

from itertools import product
from typing import Any

import click

from apimachinery import Obj, timestamps
from apimachinery.errors import tolerate
from kinds.rbac.reconciliation import binds_another_role, merged
from kubeclient.rest_mapper import RESTMapper, UnknownResourceError
from skiff.ctl.command_line import CommandGroup
from skiff.ctl.failures import AlreadyReportedError, CommandError
from skiff.ctl.options import command
from skiff.ctl.printing.columns import show
from skiff.ctl.printing.formats import printer, report
from skiff.ctl.session import Session
from skiff.ctl.targets import ObjectTarget, at, for_creation, lasting, manifests, parse, resolve_targets

auth_command = CommandGroup("auth", help="Inspect your identity and permissions.")
certificate_command = CommandGroup("certificate", help="Approve or deny certificate signing requests.")
_AUTHORIZATION = "/apis/authorization.k8s.io/v1"


@command("can-i", "everywhere no-headers subresource", auth_command)
@click.argument("words", nargs=-1, metavar="VERB [TYPE[/NAME] | /PATH]")
@click.option("--list", "list_", is_flag=True, help="List all allowed actions.")
@click.option("-q", "--quiet", is_flag=True, help="Print nothing; only set the exit code.")
async def can_i(session: Session, words: tuple[str, ...], **given: Any) -> None:
    """Check whether an action is allowed. Exits with 0 for yes and 1 for no.

    \b
    skiffctl auth can-i create deployments --as=system:serviceaccount:default:bob
    """
    if given["list_"]:
        await _list(session, given["no_headers"])
        return
    if len(words) < 2:
        raise click.UsageError("you must specify two arguments: verb resource or verb resource/resourceName")
    place = "" if given["everywhere"] else session.namespace
    spec = _access_review_spec(await session.catalog(), words, place, given["subresource"])
    body = {"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": spec}
    status = (await session.client.create(f"{_AUTHORIZATION}/selfsubjectaccessreviews", body))["status"]
    if not given["quiet"]:
        reason = f" - {status['reason']}" if not status["allowed"] and status.get("reason") else ""
        click.echo("yes" if status["allowed"] else f"no{reason}")
    if not status["allowed"]:
        raise AlreadyReportedError


def _access_review_spec(
    catalog: RESTMapper, words: tuple[str, ...], namespace: str, subresource: str
) -> dict[str, Any]:
    verb, what = words[0], words[1]
    if what.startswith("/"):
        return {"nonResourceAttributes": {"verb": verb, "path": what}}
    kind, _, name = what.partition("/")
    attributes = {"verb": verb, "namespace": namespace, "name": name or "".join(words[2:3])}
    attributes |= {"group": "*" if kind == "*" else "", "resource": kind}
    try:
        if kind != "*":
            found = catalog.find(kind)
            attributes |= {"group": found.group, "resource": found.plural}
            if not found.namespaced:  # the server treats a Namespace as being in itself
                attributes["namespace"] = attributes["name"] if found.kind == "Namespace" else ""
                click.echo(f"Warning: resource '{found.plural}' is not namespace scoped\n", err=True)
    except UnknownResourceError:
        click.echo(f"Warning: the server doesn't have a resource type '{kind}'\n", err=True)
    return {"resourceAttributes": attributes | ({"subresource": subresource} if subresource else {})}


async def _list(session: Session, no_headers: bool) -> None:
    kind = {"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectRulesReview"}
    body = {**kind, "spec": {"namespace": session.namespace}}
    status = (await session.client.create(f"{_AUTHORIZATION}/selfsubjectrulesreviews", body))["status"]
    rows = [] if no_headers else [["Resources", "Non-Resource URLs", "Resource Names", "Verbs"]]
    for rule in status.get("resourceRules") or ():
        for group, resource in product(rule.get("apiGroups") or [""], rule.get("resources") or ()):
            name = f"{resource}.{group}" if group else resource
            rows.append([name, "[]", _words(rule.get("resourceNames")), _words(rule.get("verbs"))])
    for rule in status.get("nonResourceRules") or ():
        rows += [["", f"[{url}]", "[]", _words(rule.get("verbs"))] for url in rule.get("nonResourceURLs") or ()]
    show(rows)


def _words(found: list[str] | None) -> str:
    return f"[{' '.join(found or ())}]"


@command("whoami", "output", auth_command)
async def whoami(session: Session, output: str) -> None:
    """Show the user and groups that you are authenticated as."""
    body = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
    answer = await session.client.create("/apis/authentication.k8s.io/v1/selfsubjectreviews", body)
    if (shape := printer(output)) is not None:
        click.echo(shape(answer), nl=False)
        return
    user = answer["status"]["userInfo"]
    rows = [["ATTRIBUTE", "VALUE"], ["Username", user.get("username", "")]]
    if user.get("uid"):
        rows.append(["UID", user["uid"]])
    if user.get("groups"):
        rows.append(["Groups", _words(user["groups"])])
    rows += [[f"Extra: {key}", _words(value)] for key, value in sorted((user.get("extra") or {}).items())]
    show(rows)


@command("reconcile", "files output dry-run", auth_command)
@click.option("--remove-extra-permissions", is_flag=True, help="Remove permissions that are not in the files.")
@click.option("--remove-extra-subjects", is_flag=True, help="Remove binding subjects that are not in the files.")
async def reconcile(session: Session, **given: Any) -> None:
    """Reconcile RBAC roles and bindings with files, keeping extra permissions and subjects."""
    if given["dry_run"] == "server":
        raise CommandError("auth reconcile has no --dry-run=server; use --dry-run=client")
    for place, obj in manifests(session, given):
        group, _, version = obj["apiVersion"].partition("/")
        if group != "rbac.authorization.k8s.io":
            continue
        with session.failures.at(place):
            if version != "v1":
                raise CommandError(f"only rbac.authorization.k8s.io/v1 is supported: not {version}")
            target = await at(session, obj)
            is_exact = given["remove_extra_subjects" if "roleRef" in obj else "remove_extra_permissions"]
            answer, what = await _reconciled(session, target, obj, is_exact, given["dry_run"] == "none")
            report(answer, "reconciled", given["output"], given["dry_run"])
            if what:
                click.echo(f"\treconciliation required {what}", err=True)


async def _reconciled(
    session: Session, target: ObjectTarget, obj: Obj, is_exact: bool, writes: bool
) -> tuple[Obj, str]:
    """Reconciles a role or binding. Returns the object and "create", "update", "recreate" or ""."""
    client, collection = session.client, target.type.path(target.namespace)
    present = await client.find(target.path)
    if present is not None and not binds_another_role(present, obj):
        after = merged(present, obj, is_exact)
        if not after:
            return present, ""
        if writes:
            return await client.replace(target.path, after), "update"
        return after, "update"
    if writes:
        if present is not None:  # the role of a binding cannot be changed
            with tolerate(409):  # validate the new binding before deleting the old one
                await client.create(collection, for_creation(obj), lasting("server"))
            await client.delete(target.path)
        elif target.namespace:
            with tolerate(403, 409):
                space = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": target.namespace}}
                await client.create("/api/v1/namespaces", space)
        obj = await client.create(collection, for_creation(obj))
    return obj, "create" if present is None else "recreate"


def _declare(verb: str, answer: str) -> None:
    @command(verb, "files output", certificate_command, f"{verb.title()} certificate signing requests.")
    @click.argument("names", nargs=-1, metavar="NAME…")
    @click.option("--force", is_flag=True, help="Update the CSR even if it already has this condition.")
    async def run(session: Session, names: tuple[str, ...], force: bool, **given: Any) -> None:
        if given["filename"] or given["kustomize"]:
            targets = await resolve_targets(session, given)
        else:
            targets = parse(names, await session.catalog(), "", "certificatesigningrequests")
        for target in targets:
            found = await session.client.get(target.path)
            conditions = found.setdefault("status", {}).setdefault("conditions", [])
            if force or all(one["type"] != answer for one in conditions):
                conditions[:] = [one for one in conditions if one["type"] != answer]
                made = {"type": answer, "status": "True", "lastUpdateTime": timestamps.format(session.now())}
                made |= {"reason": f"Kubectl{verb.title()}", "message": f"skiffctl certificate {verb}"}
                conditions.append(made)
                await session.client.replace(f"{target.path}/approval", found)  # usual roles allow no patch
            report(found, answer.lower(), given["output"])


_declare("approve", "Approved")
_declare("deny", "Denied")
