"""Connects the shared diagnostics to a skiffctl session."""

from diagnostics.client import Reader
from diagnostics.streams import streaming_reader
from skiff.ctl.session import Session


async def new_reader(session: Session, timeout: float = 60.0) -> Reader:
    """Returns a reader with the session's credentials, which can also use exec and port-forward."""
    await session.client.refresh_credentials()  # an interactive login must not count against the timeout
    return streaming_reader(session.client, timeout)
