"""Command groups whose help is ordered by task."""

from collections.abc import Collection, Mapping
from typing import Any

import click


class SectionedGroup(click.Group):
    """Lists its commands under headings. `sections` maps each heading to their names."""

    def __init__(self, *args: Any, sections: Mapping[str, Collection[str]], **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.sections = sections

    def summary(self, ctx: click.Context, name: str, width: int) -> str:
        """Returns the line that describes a command in the help."""
        return self.commands[name].get_short_help_str(width)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        available = self.list_commands(ctx)
        width = max(map(len, available))
        for heading, names in self.sections.items():
            rows = [
                (name.ljust(width), self.summary(ctx, name, formatter.width)) for name in names if name in available
            ]
            if rows:
                with formatter.section(heading):
                    formatter.write_dl(rows)
