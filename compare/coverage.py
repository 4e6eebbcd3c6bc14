"""Counts different requests by kind and verb, patches by their type, so that none is left out."""

from collections import Counter
from dataclasses import dataclass, field
from functools import cache

from apimachinery.resources import ResourceInfo
from compare.bodies import NAMESPACE, SERVED
from compare.exchange import ComparedRequest
from kubeclient.rest import APPLY, JSON_PATCH, MERGE, STRATEGIC

#: How often each combination has to be requested.
LEAST = 20
PATCHES = (JSON_PATCH, MERGE, STRATEGIC, APPLY)
#: (API version and kind, verb); of a patch, its media type.
Combination = tuple[str, str]
_ONE = {"GET": "get", "PUT": "update", "DELETE": "delete"}
_MANY = {"GET": "list", "POST": "create", "DELETE": "deletecollection"}


def _called(info: ResourceInfo) -> str:
    return f"{info.api_version} {info.kind}"


@cache
def combinations() -> frozenset[Combination]:
    """All combinations that the API offers for whole objects. Subresources are not among them."""
    return frozenset(
        (_called(info), asked)
        for info in SERVED
        for verb in info.verbs
        for asked in (PATCHES if verb == "patch" else (verb,))
    )


@cache
def _lists() -> dict[str, ResourceInfo]:
    return {info.path(NAMESPACE): info for info in SERVED} | {info.path(): info for info in SERVED}


def combination(request: ComparedRequest) -> Combination | None:
    """Returns a request's kind and verb; None for subresources, custom resources and non-resource URLs."""
    path, _, query = request.path.partition("?")
    info, verb = _lists().get(path), _MANY.get(request.method)
    if info is not None and "watch=1" in query:
        verb = "watch"
    if info is None:
        info = _lists().get(path.rpartition("/")[0])
        verb = request.media if request.method == "PATCH" else _ONE.get(request.method)
    found = (_called(info), verb) if info is not None and verb is not None else None
    return found if found in combinations() else None


@dataclass
class Coverage:
    """Counts distinct requests by kind and verb."""

    different: int = 0
    refused: int = 0
    times: Counter[Combination] = field(default_factory=Counter)
    _seen: set[int] = field(default_factory=set)

    def add(self, request: ComparedRequest, status: int) -> None:
        text = hash(str(request))
        if text in self._seen:
            return
        self._seen.add(text)
        self.different += 1
        self.refused += 400 <= status < 500
        if (found := combination(request)) is not None:
            self.times[found] += 1

    def missing(self) -> set[str]:
        """Returns the kinds that have a verb with fewer than MIN_REQUESTS requests."""
        return {kind for kind, verb in combinations() if self.times[kind, verb] < LEAST}

    def rarest(self) -> str:
        kind, verb = min(sorted(combinations()), key=lambda one: self.times[one])
        return f"{self.times[kind, verb]} times {verb} of {kind}"
