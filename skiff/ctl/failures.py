"""Formats errors exactly as kubectl does, so that scripts that match on them keep working."""

import click
import httpx

from apimachinery.errors import StatusError
from kubeclient.kubeconfig import KubeConfigError
from kubeclient.rest_mapper import UnknownResourceError


class CommandError(Exception):
    """A client-side error, printed as `error: …`."""


class AlreadyReportedError(Exception):
    """Exits with `code` after a command has printed its errors. Only a chained cause is still printed."""

    def __init__(self, code: int = 1) -> None:
        super().__init__()
        self.code = code


class ErrorCollector:
    """Collects per-object errors so that a command continues with the next object.

    `with session.failures:` prints and suppresses an error; `with failures.at(source):` also names the manifest. After
    the command, `raise_if_failed` raises `AlreadyReportedError` if there was any.
    """

    met, place = False, ""

    def at(self, place: str) -> "ErrorCollector":
        self.place = place
        return self

    def __enter__(self) -> None: ...

    def __exit__(self, _: object, error: BaseException | None, __: object) -> bool:
        told = isinstance(error, StatusError | CommandError | UnknownResourceError) and self.tell(error)
        self.place = ""
        return told

    def tell(self, error: Exception) -> bool:
        self.met = True
        if self.place:
            error.add_note(self.place)
        for line in lines(error) or ():
            click.echo(line, err=True)
        return True

    def end(self) -> None:
        if self.met:
            raise AlreadyReportedError


def lines(error: BaseException) -> list[str] | None:
    """Formats an error for stderr, with its notes on the last line. Returns None for an unexpected error, which is a
    bug.
    """
    found, notes = _lines(error), getattr(error, "__notes__", ())
    return [*found, f"  in {', '.join(reversed(notes))}"] if found and notes else found


def _lines(error: BaseException) -> list[str] | None:
    if isinstance(error, BaseExceptionGroup):
        return lines(error.exceptions[0])
    if isinstance(error, StatusError):
        return status_lines(error)
    if isinstance(error, AlreadyReportedError):
        return []
    if isinstance(error, click.ClickException):
        return [f"error: {error.format_message()}"]
    if isinstance(error, httpx.TransportError):
        return [transport_line(error)]
    if isinstance(error, TimeoutError):
        return ["error: timed out waiting for the condition"]
    if isinstance(error, CommandError | KubeConfigError | UnknownResourceError | OSError | ValueError):
        return [f"error: {error}"]
    return None


def status_lines(error: StatusError) -> list[str]:
    if error.code == 401:
        return [f"error: You must be logged in to the server ({error.message or 'Unauthorized'})"]
    if error.reason == "Invalid" and error.details is not None:
        return _invalid(error)
    reason = f" ({error.reason})" if error.reason else ""
    return [f"Error from server{reason}: {error.message}"]


def _invalid(error: StatusError) -> list[str]:
    details, start = error.details or {}, "The request is invalid"
    causes = list(dict.fromkeys(f"{cause.get('field', '')}: {cause.get('message', '')}" for cause in error.causes))
    if details.get("kind") or details.get("name"):
        start = f'The {details.get("kind", "")} "{details.get("name", "")}" is invalid'
    elif error.message and not causes:
        causes = [error.message]
    if len(causes) < 2:
        return [": ".join([start, *causes])]
    return [f"{start}: ", *(f"* {cause}" for cause in causes)]


def transport_line(error: httpx.TransportError) -> str:
    try:
        url = error.request.url
        place = f"{url.host}:{url.port or (443 if url.scheme == 'https' else 80)}"
    except RuntimeError:
        place = "?"
    is_refused = any(words in str(error) for words in ("refused", "Connect call failed", "attempts failed"))
    if isinstance(error, httpx.ConnectError) and is_refused and "certificate" not in str(error).lower():
        return f"The connection to the server {place} was refused - did you specify the right host or port?"
    if isinstance(error, httpx.TimeoutException):
        return f"Unable to connect to the server: {place} timed out"
    return f"Unable to connect to the server: {place}: {str(error) or type(error).__name__}"
