"""Finds the selectors that match a pod's labels, without a look at all the others."""

from collections.abc import Callable, Hashable, Iterable
from typing import Generic, TypeVar

T = TypeVar("T", bound=Hashable)
Matches = Callable[[dict[str, str]], bool]


class SelectorIndex(Generic[T]):
    """An index from labels to the owners of matching selectors. Each selector is filed under its namespace and its
    least common required label.
    """

    def __init__(self) -> None:
        self._bucket_of: dict[tuple[str, T], tuple[str, ...]] = {}
        self._buckets: dict[tuple[str, ...], dict[T, Matches]] = {}

    def put(self, namespace: str, owner: T, required_labels: Iterable[tuple[str, ...]], matches: Matches) -> None:
        self.remove(namespace, owner)
        buckets = ((namespace, *label) for label in required_labels)
        bucket = min(buckets, key=lambda candidate: len(self._buckets.get(candidate, ())), default=(namespace,))
        self._bucket_of[namespace, owner] = bucket
        self._buckets.setdefault(bucket, {})[owner] = matches

    def remove(self, namespace: str, owner: T) -> None:
        if (bucket := self._bucket_of.pop((namespace, owner), None)) is not None:
            del self._buckets[bucket][owner]
            if not self._buckets[bucket]:
                del self._buckets[bucket]

    def matching(self, namespace: str, labels: dict[str, str]) -> list[T]:
        buckets = (self._buckets.get((namespace, *label), {}) for label in ((), *labels.items()))
        return [owner for bucket in buckets for owner, matches in bucket.items() if matches(labels)]
