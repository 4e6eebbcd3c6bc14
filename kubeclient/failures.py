"""What requests to the apiserver can raise."""

import sys
from contextlib import AbstractContextManager
from types import ModuleType

from apimachinery.errors import StatusError


def failures(*others: type[Exception]) -> tuple[type[Exception], ...]:
    """For `except failures()`: StatusError, OSError, httpx.HTTPError, and `others`.

    httpx takes 3 MB and is imported with its first error; naming that error would import it, too.
    """
    httpx = sys.modules.get("httpx")
    return (StatusError, OSError, *others, *([httpx.HTTPError] if type(httpx) is ModuleType else []))


class SuppressFailures(AbstractContextManager["SuppressFailures"]):
    """Suppresses API request errors. `contextlib.suppress` would list their types before httpx is imported, and miss
    its first error.
    """

    def __exit__(self, kind: object, error: object, trace: object) -> bool:
        return isinstance(error, failures())
