"""Counts different requests by kind and verb, patches by their type, so that none is left out."""

from collections import Counter
from dataclasses import dataclass, field
from functools import cache

from apimachinery.resources import ResourceInfo
from kubeclient.rest import APPLY_PATCH, JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH
from tools.compare.bodies import NAMESPACE, SERVED
from tools.compare.exchange import ComparedRequest

#: How often each combination has to be requested.
MIN_REQUESTS = 20
PATCHES = (JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH, APPLY_PATCH)
#: (API version and kind, verb); of a patch, its media type.
Combination = tuple[str, str]
_ITEM_VERBS = {"GET": "get", "PUT": "update", "DELETE": "delete"}
_COLLECTION_VERBS = {"GET": "list", "POST": "create", "DELETE": "deletecollection"}


def _kind_key(info: ResourceInfo) -> str:
    return f"{info.api_version} {info.kind}"


@cache
def combinations() -> frozenset[Combination]:
    """All combinations that the API offers for whole objects. Subresources are not among them."""
    return frozenset(
        (_kind_key(info), operation)
        for info in SERVED
        for verb in info.verbs
        for operation in (PATCHES if verb == "patch" else (verb,))
    )


@cache
def _lists() -> dict[str, ResourceInfo]:
    return {info.path(NAMESPACE): info for info in SERVED} | {info.path(): info for info in SERVED}


def combination(request: ComparedRequest) -> Combination | None:
    """Returns a request's kind and verb; None for subresources, custom resources and non-resource URLs."""
    path, _, query = request.path.partition("?")
    info = _lists().get(path)
    verb = _COLLECTION_VERBS.get(request.method)
    if info is not None and "watch=1" in query:
        verb = "watch"
    if info is None:
        info = _lists().get(path.rpartition("/")[0])
        verb = request.content_type if request.method == "PATCH" else _ITEM_VERBS.get(request.method)
    key = (_kind_key(info), verb) if info is not None and verb is not None else None
    return key if key in combinations() else None


@dataclass
class Coverage:
    """Counts distinct requests by kind and verb."""

    distinct: int = 0
    rejected: int = 0
    counts: Counter[Combination] = field(default_factory=Counter)
    _seen: set[int] = field(default_factory=set)

    def add(self, request: ComparedRequest, status: int) -> None:
        text = hash(str(request))
        if text in self._seen:
            return
        self._seen.add(text)
        self.distinct += 1
        self.rejected += 400 <= status < 500
        if (key := combination(request)) is not None:
            self.counts[key] += 1

    def missing(self) -> set[str]:
        """Returns the kinds that have a verb with fewer than MIN_REQUESTS requests."""
        return {kind for kind, verb in combinations() if self.counts[kind, verb] < MIN_REQUESTS}

    def rarest(self) -> str:
        kind, verb = min(sorted(combinations()), key=lambda key: self.counts[key])
        return f"{self.counts[kind, verb]} times {verb} of {kind}"
