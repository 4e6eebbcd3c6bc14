"""The differences between click 8.1, which many projects pin, and later versions."""

import click

if hasattr(click.exceptions, "NoArgsIsHelpError"):
    from click.exceptions import NoArgsIsHelpError as NoArgsIsHelpError
else:

    class NoArgsIsHelpError(click.UsageError):  # type: ignore[no-redef]
        """Never raised: click 8.1 prints the help itself."""


def has_subcommand(context: click.Context) -> bool:
    """Returns whether a group's parsed command line names a subcommand."""
    attributes = vars(context)
    return bool(attributes["_protected_args" if "_protected_args" in attributes else "protected_args"])
