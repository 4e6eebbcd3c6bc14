"""The error with which a command of `skiff` or `skiffctl` fails."""


class CommandError(Exception):
    """Ends a command without a traceback. The message tells the user what failed and what to do."""
