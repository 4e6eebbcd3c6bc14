"""The state of the nodes in columns: one row per node and one array per attribute, so that a filter processes all nodes
at once.

Rows are reused after a node leaves; `live` masks the empty ones. Strings are interned to small numbers: each label key
has a column of value numbers (-1: the node lacks the key). Only the cache writes; plugins read.
"""

from collections.abc import Hashable, Iterable, Mapping, Set
from typing import Any, Generic, TypeVar

from kinds.podspec.node_matching import Taint
from scheduler import requests
from scheduler.arrays import Ints, Mask, Scores, np
from scheduler.views import Node

T = TypeVar("T", bound=Hashable)
HostPort = tuple[str, str, int]
ABSENT = -1
GROWTH = 64
#: The maximum length of the usage change log.
MAX_USAGE_CHANGES = 10_000
#: Above this many interned labels and taints, those of deleted nodes are dropped.
MIN_COMPACTION_SIZE = 1000


class Interner(Generic[T]):
    """Assigns small integer IDs to values, starting at 0 with the `known` values."""

    def __init__(self, *known: T) -> None:
        self.words = list(known)
        self._numbers = {word: number for number, word in enumerate(known)}

    def number(self, word: T) -> int:
        known = self._numbers.get(word)
        if known is None:
            known = self._numbers[word] = len(self.words)
            self.words.append(word)
        return known

    def find(self, word: T) -> int:
        """Returns a value's ID, or -2 if it is unknown. No column contains -2, not even for ABSENT."""
        return self._numbers.get(word, -2)


class NodeTable:
    """Columnar node state: one row per node, one array per attribute."""

    def __init__(self) -> None:
        self.names: list[str] = []
        self.rows: dict[str, int] = {}
        self.nodes: list[Node | None] = []
        self._free: list[int] = []
        self.live: Mask = np.zeros(0, dtype=np.bool_)
        self.unschedulable: Mask = np.zeros(0, dtype=np.bool_)
        self.allocatable: dict[str, Ints] = {}
        self.requested: dict[str, Ints] = {}
        self.weighed: dict[str, Ints] = {}  # with defaults for unset requests, for scoring
        self.pod_count: Ints = np.zeros(0, dtype=np.int64)
        self.labels: dict[str, Ints] = {}
        self.values: Interner[str] = Interner()
        self.taint_sets: Ints = np.zeros(0, dtype=np.int64)  # row -> number of a distinct list of taints
        self.taints: Interner[tuple[Taint, ...]] = Interner(())
        #: By name the size of an image, and the rows of the nodes that have it, as bits.
        self.images: dict[str, tuple[int, int]] = {}
        #: By the images of a pod, for ImageLocality.
        self.image_scores: dict[tuple[str, ...], Scores] = {}
        #: By row, how many pods use each host port: a nominated pod and its victims may have the same one.
        self.host_ports: dict[int, dict[HostPort, int]] = {}
        #: Rows whose usage has changed since `generation` began, oldest first. A change of a node begins a new one.
        self.used: list[int] = []
        self.generation = 0
        self._most_words = MIN_COMPACTION_SIZE
        self._places: dict[str, Ints] = {}
        self._labelled: dict[str, dict[str | None, set[int]]] = {}

    def __len__(self) -> int:
        return len(self.rows)

    @property
    def size(self) -> int:
        """The number of rows including empty ones, which is the length of every column."""
        return len(self.names)

    def set_node(self, node: Node) -> None:
        name = node.metadata.name
        row = self.rows.get(name)
        if row is None:
            if not self._free:
                self._grow()
            row = self.rows[name] = self._free.pop()
            self.names[row] = name
        self.set_images(row, node)
        self.live[row] = True
        self.unschedulable[row] = node.spec.unschedulable
        amounts = requests.counted(node.status.allocatable)
        for resource in {*amounts, *self.allocatable}:
            self.column(self.allocatable, resource)[row] = amounts.get(resource, 0)
        labels = node.metadata.labels
        for key in {*labels, *self.labels}:
            column = self.labels[key] = self.label(key)
            column[row] = self.values.number(labels[key]) if key in labels else ABSENT
        self.taint_sets[row] = self.taints.number(tuple(node.spec.taints))
        if len(self.values.words) + len(self.taints.words) > self._most_words:
            self._compact_interners()
        self._begin_generation()

    def set_images(self, row: int, node: Node | None) -> None:
        """Stores the Node in `row` and updates the index of its container images."""
        old, self.nodes[row] = self.nodes[row], node
        for image in old.status.images if old is not None else ():
            for name in image.names or ():
                size, rows = self.images.pop(name, (0, 0))
                if rows := rows & ~(1 << row):
                    self.images[name] = size, rows
        for image in node.status.images if node is not None else ():
            for name in image.names or ():
                size, rows = self.images.get(name, (image.sizeBytes, 0))
                self.images[name] = size, rows | 1 << row
        self.image_scores.clear()

    def remove_node(self, name: str) -> None:
        """Removes a node. The usage of its pods must already have been subtracted."""
        row = self.rows.pop(name)
        self.live[row] = False
        self.set_images(row, None)
        self.names[row] = ""
        self._free.append(row)
        for column in self.allocatable.values():
            column[row] = 0
        for column in self.labels.values():
            column[row] = ABSENT
        self.taint_sets[row] = 0
        self.host_ports.pop(row, None)
        self._begin_generation()

    def only(self, name: str) -> "NodeTable":
        """Returns a snapshot table with only this node, for plugins that evaluate each node independently."""
        row, one = self.rows[name], NodeTable()

        def its(column: Any, dtype: type) -> Any:
            return np.fromiter([column.item(row)], dtype=dtype, count=1)

        one.names, one.rows, one.nodes = [name], {name: 0}, [self.nodes[row]]
        one.live, one.unschedulable = its(self.live, np.bool_), its(self.unschedulable, np.bool_)
        one.pod_count, one.taint_sets = its(self.pod_count, np.int64), np.zeros(1, dtype=np.int64)
        one.allocatable, one.requested, one.weighed, one.labels = (
            {key: its(column, np.int64) for key, column in table.items()}
            for table in (self.allocatable, self.requested, self.weighed, self.labels)
        )
        one.values, one.taints = self.values, Interner(self.taints.words[self.taint_sets.item(row)])
        if row in self.host_ports:
            one.host_ports = {0: self.host_ports[row]}
        return one

    def _begin_generation(self) -> None:
        self.generation += 1
        self.used.clear()
        self._places.clear()
        self._labelled.clear()

    def _grow(self) -> None:
        old = self.size
        grow = max(GROWTH, old)
        self.names += [""] * grow
        self.nodes += [None] * grow
        self._free += range(old + grow - 1, old - 1, -1)
        more = np.zeros(grow, dtype=np.int64)
        no = np.zeros(grow, dtype=np.bool_)
        self.live = np.concatenate([self.live, no])
        self.unschedulable = np.concatenate([self.unschedulable, no])
        self.pod_count = np.concatenate([self.pod_count, more])
        self.taint_sets = np.concatenate([self.taint_sets, more])
        for table in (self.allocatable, self.requested, self.weighed):
            for name, column in table.items():
                table[name] = np.concatenate([column, more])
        for name, column in self.labels.items():
            self.labels[name] = np.concatenate([column, np.full(grow, ABSENT, dtype=np.int64)])

    def _compact_interners(self) -> None:
        """Drops unused interned values: each node has unique labels, and autoscalers add taints with timestamps."""
        words, taints = self.values.words, self.taints.words
        self.values, self.taints = Interner(), Interner(())
        for key, column in list(self.labels.items()):
            used = [(row, column.item(row)) for row in self.rows.values() if column.item(row) != ABSENT]
            for row, number in used:
                column[row] = self.values.number(words[number])
            if not used:
                del self.labels[key]
        for row in self.rows.values():
            self.taint_sets[row] = self.taints.number(taints[self.taint_sets.item(row)])
        self._most_words = max(MIN_COMPACTION_SIZE, 2 * (len(self.values.words) + len(self.taints.words)))

    def use(
        self, row: int, amounts: Mapping[str, int], weighed: Mapping[str, int], ports: Iterable[HostPort], sign: int
    ) -> None:
        """Adds a pod's usage (`sign` 1) or subtracts it (-1)."""
        assert sign in (1, -1), sign
        for table, part in ((self.requested, amounts), (self.weighed, weighed)):
            for resource, amount in part.items():
                self.column(table, resource)[row] += sign * amount
        self.pod_count[row] += sign
        if len(self.used) >= MAX_USAGE_CHANGES:
            self._begin_generation()
        self.used.append(row)
        for port in ports:
            taken = self.host_ports.setdefault(row, {})
            taken[port] = taken.get(port, 0) + sign
            if not taken[port]:
                del taken[port]

    def column(self, table: dict[str, Ints], resource: str) -> Ints:
        found = table.get(resource)
        if found is None:
            found = table[resource] = np.zeros(self.size, dtype=np.int64)
        return found

    def label(self, key: str) -> Ints:
        """The column of a label key; all ABSENT if no node has it."""
        found = self.labels.get(key)
        return np.full(self.size, ABSENT, dtype=np.int64) if found is None else found

    def mask(self, rows: Iterable[int]) -> Mask:
        found = np.zeros(self.size, dtype=np.bool_)
        for row in rows:
            found[row] = True
        return found

    def named(self, names: Iterable[str]) -> Mask:
        """Returns a mask of the named nodes, ignoring unknown names."""
        return self.mask(self.rows[name] for name in names if name in self.rows)

    def labels_of(self, row: int) -> dict[str, str]:
        node = self.nodes[row]
        return node.metadata.labels if node is not None else {}

    def labelled(self, key: str, value: str) -> Set[int]:
        """The rows of the nodes with this label."""
        if key not in self._labelled:
            self._labelled[key] = {}
            for row in self.rows.values():
                self._labelled[key].setdefault(self.labels_of(row).get(key), set()).add(row)
        return self._labelled[key].get(value, frozenset())

    def places(self, key: str) -> Ints:
        """Returns each node's topology domain ID for the label `key`; 0 for nodes without the label."""
        found = self._places.get(key)
        if found is None:
            found = self._places[key] = self.label(key) + 1
        return found
