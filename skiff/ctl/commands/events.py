"""`events`: lists events, the newest last."""

from typing import Any

import click

from skiff.ctl.describe.sections import event_age, last_seen
from skiff.ctl.failures import CommandError
from skiff.ctl.options import command
from skiff.ctl.printing.columns import Columns
from skiff.ctl.printing.documents import list_of
from skiff.ctl.printing.formats import printer
from skiff.ctl.session import Session
from skiff.ctl.targets import items_of, of_type, resolve, watch_after_list


@command("events", "everywhere output no-headers")
@click.option("--for", "about", default="", help="Only show events for this object, as TYPE/NAME.")
@click.option("--types", default="", help="Only show events of these types: Normal, Warning.")
@click.option("-w", "--watch", is_flag=True, help="Watch for new events after listing.")
async def events_command(
    session: Session, everywhere: bool, output: str, about: str, types: str, watch: bool, no_headers: bool
) -> None:
    """List events."""
    fields = ""
    if about:
        one = (await resolve(session, [about]))[0]
        if not one.name:
            raise CommandError("--for must be in resource/name form")
        fields = f"involvedObject.kind={one.type.kind},involvedObject.name={one.name}"
    target = await of_type(session, "events", "" if everywhere else session.namespace)
    wanted = {word.capitalize() for word in types.split(",") if word}
    params, shape, columns = {"fieldSelector": fields} if fields else {}, printer(output), Columns()
    listing = await session.client.get(target.path, params)  # unpaginated: the watch resumes from this list
    found = [event for event in items_of(listing, target.type) if not wanted or event.get("type") in wanted]
    found.sort(key=last_seen)
    if shape is not None:
        click.echo(shape(list_of(found)), nl=False)
    elif found or watch:
        heads = [*(["NAMESPACE"] if everywhere else []), "LAST SEEN", "TYPE", "REASON", "OBJECT", "MESSAGE"]
        rows = [_row(event, session.now(), everywhere) for event in found]
        click.echo("\n".join(columns.lines(rows if no_headers else [heads, *rows])))
    else:
        click.echo("No events found" + ("." if everywhere else f" in {target.namespace} namespace."), err=True)
    if watch:
        async for kind, event in watch_after_list(session, target.path, params, listing):
            if kind != "DELETED" and (not wanted or event.get("type") in wanted):
                row = _row(event, session.now(), everywhere)
                click.echo(shape(event) if shape else columns.lines([row])[0], nl=shape is None)


def _row(event: dict[str, Any], now: float, everywhere: bool) -> list[str]:
    about = event.get("involvedObject") or {}
    cells = [event["metadata"].get("namespace", "")] if everywhere else []
    subject = f"{about.get('kind', '')}/{about.get('name', '')}"
    message = str(event.get("message") or "").strip()
    return [*cells, event_age(event, now), event.get("type", ""), event.get("reason", ""), subject, message]
