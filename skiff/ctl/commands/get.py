"""`get`: prints the server's tables, or objects in another format."""

import asyncio
import json
from contextlib import nullcontext, suppress
from functools import cached_property, partial
from typing import Any

import click

from apimachinery import errors
from apimachinery.errors import tolerate
from component_base.text import read_text
from skiff.ctl.object_history import exact_revision_params, revision_at, time_at
from skiff.ctl.options import command
from skiff.ctl.printing.columns import StreamingTableFormatter
from skiff.ctl.printing.formats import format_kind_and_name, get_printer, wrap_in_v1_list
from skiff.ctl.printing.server_table import TABLE, TablePrinter, jsonpath_sort_key
from skiff.ctl.session import Session
from skiff.ctl.targets import (
    ObjectTarget,
    list_items_with_type_meta,
    list_pages,
    list_params,
    resolve_targets,
    watch_after_list,
)
from skiff.errors import CommandError


@command("get", "words files selector field-selector everywhere output no-headers ignore-not-found subresource")
@click.option("-w", "--watch", is_flag=True, help="Watch for changes after listing.")
@click.option("--watch-only", is_flag=True, help="Watch for changes without listing first.")
@click.option("--output-watch-events", is_flag=True, help="Show the watch event type: ADDED, MODIFIED or DELETED.")
@click.option("--at", "past", default="", metavar="TIME", help="Show a past state: -5m, 14:05, a date or a revision.")
@click.option("--show-labels", is_flag=True, help="Add a column with the labels.")
@click.option("-L", "--label-columns", multiple=True, help="Add a column for a label.")
@click.option("--show-kind", is_flag=True, help="Prefix each name with its resource type.")
@click.option("--sort-by", default="", help="Sort by this JSONPath expression.")
@click.option("--raw", default="", help="Request this API path and print the raw response.")
@click.option("--chunk-size", type=int, default=500, hidden=True)
@click.option("--server-print/--no-server-print", default=True, hidden=True)
async def get_command(session: Session, **options: Any) -> None:
    """Display one or more objects."""
    if options["raw"]:
        click.echo(await session.client.get_bytes(options["raw"], accept="*/*"), nl=False)
        return
    await _GetCommand(session, options).run()


class _GetCommand:
    def __init__(self, session: Session, options: dict[str, Any]) -> None:
        self.session = session
        self.options = options
        self.output: str = options["output"]
        self.printer = get_printer(self.output)
        self.accept = TABLE if self.output in ("", "wide") else "application/json"
        self.failures = session.failures
        self._table = StreamingTableFormatter()
        #: The revision of the past state to show, and the age of an object then; empty for the present.
        self.revision = ""
        self.age: partial[str] | None = None

    async def run(self) -> None:
        options = self.options
        targets = await resolve_targets(self.session, options)
        if options["everywhere"] and any(item.name for item in targets):
            raise CommandError("a resource cannot be retrieved by name across all namespaces")
        targets = [item.with_subresource(options["subresource"]) for item in targets]
        if options["past"]:
            if options["watch"] or options["watch_only"] or options["subresource"]:
                raise CommandError("--at cannot be used with --watch or --subresource")
            self.revision = await revision_at(self.session, options["past"])
            from kinds.parts import ages

            self.age = partial(ages.object_age, now=await time_at(self.session, self.revision))
        if options["watch"] or options["watch_only"]:
            with suppress(TimeoutError):
                async with asyncio.timeout(self.session.client.requested_timeout):
                    await self._watch(targets)
        elif self.accept != TABLE:
            await self._print_objects(targets)
        else:
            await self._print_tables(targets)

    async def _print_objects(self, targets: list[ObjectTarget]) -> None:
        objects: list[dict[str, Any]] = []
        for target in targets:
            for response in await self._fetch(target):
                objects += (
                    [response]
                    if target.name and not self.revision
                    else list_items_with_type_meta(response, target.type)
                )
        if self.options["sort_by"]:
            objects.sort(key=jsonpath_sort_key(self.options["sort_by"]))
        if self.printer is None:
            if objects or not self.failures.has_errors:
                self._print_rows(objects)
        elif len(targets) == 1 and targets[0].name:
            if objects:
                click.echo(self.printer(objects[0]), nl=False)
        elif objects or not (self.failures.has_errors or self.options["ignore_not_found"]):
            click.echo(self.printer(wrap_in_v1_list(objects)), nl=False)

    def _print_rows(self, objects: list[dict[str, Any]]) -> None:
        """Prints more names, or more rows of custom columns."""
        has_columns = self.output.startswith("custom-columns")
        rows = [self._custom_columns.row(obj) if has_columns else [format_kind_and_name(obj)] for obj in objects]
        if has_columns and not self.options["no_headers"]:
            rows.insert(0, self._custom_columns.names)
            self.options["no_headers"] = True
        click.echo("".join(f"{line}\n" for line in self._table.lines(rows)), nl=False)

    @cached_property
    def _custom_columns(self) -> Any:
        from skiff.ctl.printing.jsonpath_template import CustomColumns

        kind, _, rest = self.output.partition("=")
        if kind == "custom-columns-file":
            lines = [line.split() for line in read_text(rest).split("\n") if line.strip()]
            if len(lines) != 2 or len(lines[0]) != len(lines[1]):
                raise CommandError(f"{rest}: expected a line of headers, and a line with as many field paths")
            rest = ",".join(f"{head}:{path}" for head, path in zip(*lines, strict=True))
        return CustomColumns(rest)

    async def _print_tables(self, targets: list[ObjectTarget]) -> None:
        types = list(dict.fromkeys(item.type for item in targets))
        options = self.options | {"show_kind": self.options["show_kind"] or len(types) > 1}
        printed = False
        for type_ in types:
            table_printer = TablePrinter(type_, options, self.age)
            for target in (item for item in targets if item.type is type_):
                for table in await self._fetch(target):
                    table_printer.add(table)
            rows = table_printer.flush(self.options["sort_by"])
            if rows:
                click.echo(("\n" if printed else "") + "\n".join(rows))
                printed = True
        if not printed and not self.failures.has_errors and not self.options["ignore_not_found"]:
            namespace = targets[0].namespace
            click.echo(f"No resources found in {namespace} namespace." if namespace else "No resources found", err=True)

    async def _fetch(self, target: ObjectTarget) -> list[dict[str, Any]]:
        """Returns the response pages. On an error, reports it and returns none."""
        path = target.path
        params = {} if target.name else list_params(self.options["selector"], self.options["field_selector"])
        if self.revision and target.name:  # only LIST supports an exact revision
            path = path.rpartition("/")[0]
            params = {"fieldSelector": f"metadata.name={target.name}"}
        if self.accept == TABLE:
            params["includeObject"] = self._row_objects()
        with self.failures, tolerate(404) if self.options["ignore_not_found"] else nullcontext():
            responses = [
                page
                async for page in list_pages(
                    self.session, path, params, exact_revision_params(self.revision), self.accept
                )
            ]
            if self.revision and target.name and not (responses[0].get("rows") or responses[0].get("items")):
                raise errors.not_found(target.type.plural, target.type.group, target.name)
            return responses
        return []

    def _row_objects(self) -> str:
        """Returns how much of each object the rows of a table need. Its metadata can be far larger than its cells."""
        if self.options["sort_by"]:
            return "Object"
        needs_metadata = any(self.options[name] for name in ("everywhere", "show_labels", "label_columns", "past"))
        return "Metadata" if needs_metadata else "None"

    async def _watch(self, targets: list[ObjectTarget]) -> None:
        """Prints the present objects, then changes until the user stops it, or the server lacks the history for it."""
        if len(targets) != 1:
            raise CommandError("you may only specify a single resource type when watching")
        target = targets[0]
        options = self.options
        client = self.session.client
        names = f"metadata.name={target.name}" if target.name else ""
        params = list_params(options["selector"], ",".join(filter(None, (options["field_selector"], names))))
        del params["limit"]
        collection = target.type.path(target.namespace)
        tables = self.accept == TABLE
        events = options["output_watch_events"]
        table = TablePrinter(target.type, options, leading="EVENT" if events else "")

        def show(kind: str, obj: dict[str, Any]) -> None:
            if tables:
                table.add(obj, kind)
                for line in table.flush():
                    click.echo(line)
            elif self.printer is not None:
                click.echo(self.printer({"object": obj, "type": kind} if events else obj), nl=False)
            else:
                self._print_rows([{"object": obj, "type": kind} if events and self.output != "name" else obj])

        if target.name:
            await client.get(target.path)  # reports a missing object at once
        listing = json.loads(await client.get_bytes(collection, params, self.accept))
        if not options["watch_only"]:
            for obj in [listing] if tables else list_items_with_type_meta(listing, target.type):
                show("ADDED", obj)
        async for kind, obj in watch_after_list(self.session, collection, params, listing, self.accept):
            show(kind, obj)
