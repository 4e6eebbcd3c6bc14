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
        self._places: dict[tuple[str, T], tuple[str, ...]] = {}
        self._at: dict[tuple[str, ...], dict[T, Matches]] = {}

    def put(self, namespace: str, owner: T, demanded: Iterable[tuple[str, ...]], matches: Matches) -> None:
        self.remove(namespace, owner)
        places = ((namespace, *label) for label in demanded)
        place = min(places, key=lambda one: len(self._at.get(one, ())), default=(namespace,))
        self._places[namespace, owner] = place
        self._at.setdefault(place, {})[owner] = matches

    def remove(self, namespace: str, owner: T) -> None:
        if (place := self._places.pop((namespace, owner), None)) is not None:
            del self._at[place][owner]
            if not self._at[place]:
                del self._at[place]

    def matching(self, namespace: str, labels: dict[str, str]) -> list[T]:
        near = (self._at.get((namespace, *label), {}) for label in ((), *labels.items()))
        return [owner for some in near for owner, matches in some.items() if matches(labels)]
