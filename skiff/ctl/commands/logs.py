"""`logs`: prints the output of one or several containers, once or continuously."""

import asyncio
from typing import Any

import click

from apimachinery import Obj
from apimachinery.errors import StatusError
from component_base.rounding import half_away_from_zero
from skiff.ctl.failures import CommandError, lines
from skiff.ctl.options import command, names
from skiff.ctl.pods import container_named, containers, pods_of
from skiff.ctl.session import Session, seconds
from skiff.ctl.targets import list_objects, of_type, parse

_SELECTED_TAIL = 10


@command("logs", "selector container")
@click.argument("words", nargs=-1, shell_complete=names("pods"), metavar="POD | TYPE/NAME [CONTAINER]")
@click.option("-f", "--follow", is_flag=True, help="Stream the logs.")
@click.option("-p", "--previous", is_flag=True, help="Print the logs of the previous container instance.")
@click.option("--all-containers", is_flag=True, help="Print the logs of all containers in the pod.")
@click.option("--all-pods", is_flag=True, help="Print the logs of all pods of the workload.")
@click.option("--prefix", is_flag=True, help="Prefix each line with the pod and container name.")
@click.option("--timestamps", is_flag=True, help="Include a timestamp on each line.")
@click.option("--tail", type=int, default=None, help="Number of recent lines to show; -1 for all.")
@click.option("--since", default="", help="Only show logs newer than a duration, such as 5m.")
@click.option("--since-time", default="", help="Only show logs after this time (RFC 3339).")
@click.option("--limit-bytes", type=int, default=0, help="Maximum bytes of logs to return.")
@click.option("--ignore-errors", is_flag=True, help="Continue if a container's logs cannot be read.")
@click.option("--max-log-requests", type=int, default=5, help="Maximum number of logs to follow concurrently.")
@click.option("--pod-running-timeout", default="20s", hidden=True)
@click.option("--insecure-skip-tls-verify-backend", is_flag=True, hidden=True)
async def logs_command(session: Session, **given: Any) -> None:
    """Print container logs.

    \b
    skiffctl logs deploy/hello -f --tail=20
    skiffctl logs -l app=hello --prefix
    """
    sources = await _sources(session, given)
    if given["follow"] and len(sources) > given["max_log_requests"]:
        raise CommandError(
            f"you are attempting to follow {len(sources)} log streams, but maximum allowed concurrency is "
            f"{given['max_log_requests']}, use --max-log-requests to increase the limit"
        )
    parameters = _parameters(given)
    if given["follow"] and len(sources) > 1:
        async with asyncio.TaskGroup() as group:
            for source in sources:
                group.create_task(_copy(session, source, parameters, given))
        return
    for source in sources:
        await _copy(session, source, parameters, given)


async def _sources(session: Session, given: Obj) -> list[tuple[str, str, str]]:
    """Namespace, pod and container of each log."""
    words, container = given["words"], given["container"]
    if given["selector"]:
        if words:
            raise CommandError("only a selector (-l) or a POD name is allowed")
        pods = await list_objects(session, await of_type(session, "pods", session.namespace), given["selector"])
        if not pods:
            click.echo(f"No resources found in {session.namespace} namespace.", err=True)
    elif not words:
        raise CommandError(
            "expected 'logs [-f] [-p] (POD | TYPE/NAME) [-c CONTAINER]'.\n"
            "POD or TYPE/NAME is a required argument for the logs command"
        )
    else:
        container = container or "".join(words[1:2])
        target = parse(words[:1], await session.catalog(), session.namespace, "pods")[0]
        pods = await pods_of(session, target)
        if not pods:
            raise CommandError(f"{target} has no pods")
        if not given["all_pods"]:
            if len(pods) > 1:
                click.echo(f"Found {len(pods)} pods, using pod/{pods[0]['metadata']['name']}", err=True)
            pods = pods[:1]
    found = []
    for pod in pods:
        metadata = pod["metadata"]
        names = [*containers(pod)] if given["all_containers"] else [container_named(pod, container)]
        found += [(metadata["namespace"], metadata["name"], name) for name in names]
    return found


def _parameters(given: Obj) -> dict[str, str]:
    parameters = {name: "true" for name in ("follow", "previous", "timestamps") if given[name]}
    tail = _SELECTED_TAIL if given["tail"] is None and given["selector"] else given["tail"]
    if tail is not None and tail >= 0:
        parameters["tailLines"] = str(tail)
    if given["since"] and given["since_time"]:
        raise CommandError("at most one of `sinceTime` or `since` may be specified")
    if given["since"]:
        parameters["sinceSeconds"] = str(max(1, half_away_from_zero(seconds(given["since"]))))
    more = {"sinceTime": given["since_time"], "limitBytes": given["limit_bytes"]}
    more["insecureSkipTLSVerifyBackend"] = given["insecure_skip_tls_verify_backend"] and "true"
    return parameters | {name: str(value) for name, value in more.items() if value}


async def _copy(session: Session, source: tuple[str, str, str], parameters: dict[str, str], given: Obj) -> None:
    namespace, pod, container = source
    path = f"/api/v1/namespaces/{namespace}/pods/{pod}/log"
    prefix = f"[pod/{pod}/{container}] ".encode() if given["prefix"] or given["all_pods"] else b""
    rest = b""
    try:
        async for chunk in session.client.stream(path, {"container": container, **parameters}):
            if not prefix:
                click.echo(chunk, nl=False)
                continue
            *whole, rest = (rest + chunk).split(b"\n")
            click.echo(b"".join(prefix + line + b"\n" for line in whole), nl=False)
        if rest:
            click.echo(prefix + rest)
    except StatusError as error:
        if not given["ignore_errors"]:
            raise
        for line in lines(error) or ():
            click.echo(line, err=True)
