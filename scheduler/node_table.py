"""The state of the nodes in columns: one row per node and one array per attribute, so that a filter processes all nodes
at once.

Rows are reused after a node leaves; `live` masks the empty ones. Strings are interned to small numbers: each label key
has a column of value numbers (-1: the node lacks the key). Only the cache writes; plugins read.
"""

from collections.abc import Hashable, Iterable, Mapping, Set
from typing import Any, Generic, TypeVar

from kinds.podspec.node_matching import Taint
from scheduler import resource_requests
from scheduler.arrays import Ints, Mask, Scores, np
from scheduler.views import Node

T = TypeVar("T", bound=Hashable)
HostPort = tuple[str, str, int]
ABSENT = -1
MIN_GROWTH_ROWS = 64
#: The maximum length of the usage change log.
MAX_USAGE_CHANGES = 10_000
#: Above this many interned labels and taints, those of deleted nodes are dropped.
MIN_COMPACTION_SIZE = 1000


class Interner(Generic[T]):
    """Assigns small integer IDs to values, starting at 0 with the `known` values."""

    def __init__(self, *known: T) -> None:
        self.items = list(known)
        self._ids = {value: index for index, value in enumerate(known)}

    def intern(self, value: T) -> int:
        value_id = self._ids.get(value)
        if value_id is None:
            value_id = self._ids[value] = len(self.items)
            self.items.append(value)
        return value_id

    def find(self, value: T) -> int:
        """Returns the integer ID assigned to `value`, or -2 if it has none.

        No column of the node table contains -2, so an unknown value matches no node.
        """
        return self._ids.get(value, -2)


class NodeTable:
    """Columnar node state: one row per node, one array per attribute."""

    def __init__(self) -> None:
        self.names: list[str] = []
        self.rows: dict[str, int] = {}
        self.nodes: list[Node | None] = []
        self._free_rows: list[int] = []
        self.live: Mask = np.zeros(0, dtype=np.bool_)
        self.unschedulable: Mask = np.zeros(0, dtype=np.bool_)
        self.allocatable: dict[str, Ints] = {}
        self.requested: dict[str, Ints] = {}
        self.non_zero_requested: dict[str, Ints] = {}  # with defaults for unset requests, for scoring
        self.pod_count: Ints = np.zeros(0, dtype=np.int64)
        self.labels: dict[str, Ints] = {}
        self.label_values: Interner[str] = Interner()
        self.taint_sets: Ints = np.zeros(0, dtype=np.int64)  # row -> number of a distinct list of taints
        self.taints: Interner[tuple[Taint, ...]] = Interner(())
        #: By name the size of an image, and the rows of the nodes that have it, as bits.
        self.images: dict[str, tuple[int, int]] = {}
        #: By the images of a pod, for ImageLocality.
        self.image_scores: dict[tuple[str, ...], Scores] = {}
        #: By row, how many pods use each host port: a nominated pod and its victims may have the same one.
        self.host_ports: dict[int, dict[HostPort, int]] = {}
        #: Rows whose usage has changed since `generation` began, oldest first. A change of a node begins a new one.
        self.changed_rows: list[int] = []
        self.generation = 0
        self._compaction_threshold = MIN_COMPACTION_SIZE
        self._domain_ids: dict[str, Ints] = {}
        self._rows_by_label: dict[str, dict[str | None, set[int]]] = {}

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
            if not self._free_rows:
                self._grow()
            row = self.rows[name] = self._free_rows.pop()
            self.names[row] = name
        self.set_images(row, node)
        self.live[row] = True
        self.unschedulable[row] = node.spec.unschedulable
        amounts = resource_requests.to_int_resources(node.status.allocatable)
        for resource in {*amounts, *self.allocatable}:
            self.column(self.allocatable, resource)[row] = amounts.get(resource, 0)
        labels = node.metadata.labels
        for key in {*labels, *self.labels}:
            column = self.labels[key] = self.label(key)
            column[row] = self.label_values.intern(labels[key]) if key in labels else ABSENT
        self.taint_sets[row] = self.taints.intern(tuple(node.spec.taints))
        if len(self.label_values.items) + len(self.taints.items) > self._compaction_threshold:
            self._compact_interners()
        self._begin_generation()

    def set_images(self, row: int, node: Node | None) -> None:
        """Stores the Node in `row` and updates the index of its container images."""
        old = self.nodes[row]
        self.nodes[row] = node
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
        self._free_rows.append(row)
        for column in self.allocatable.values():
            column[row] = 0
        for column in self.labels.values():
            column[row] = ABSENT
        self.taint_sets[row] = 0
        self.host_ports.pop(row, None)
        self._begin_generation()

    def single_node_table(self, name: str) -> "NodeTable":
        """Returns a snapshot table with only this node, for plugins that evaluate each node independently."""
        row = self.rows[name]
        single = NodeTable()

        def slice_row(column: Any, dtype: type) -> Any:
            return np.fromiter([column.item(row)], dtype=dtype, count=1)

        single.names, single.rows, single.nodes = [name], {name: 0}, [self.nodes[row]]
        single.live, single.unschedulable = slice_row(self.live, np.bool_), slice_row(self.unschedulable, np.bool_)
        single.pod_count, single.taint_sets = slice_row(self.pod_count, np.int64), np.zeros(1, dtype=np.int64)
        single.allocatable, single.requested, single.non_zero_requested, single.labels = (
            {key: slice_row(column, np.int64) for key, column in table.items()}
            for table in (self.allocatable, self.requested, self.non_zero_requested, self.labels)
        )
        single.label_values, single.taints = self.label_values, Interner(self.taints.items[self.taint_sets.item(row)])
        if row in self.host_ports:
            single.host_ports = {0: self.host_ports[row]}
        return single

    def _begin_generation(self) -> None:
        self.generation += 1
        self.changed_rows.clear()
        self._domain_ids.clear()
        self._rows_by_label.clear()

    def _grow(self) -> None:
        old_size = self.size
        added = max(MIN_GROWTH_ROWS, old_size)
        self.names += [""] * added
        self.nodes += [None] * added
        self._free_rows += range(old_size + added - 1, old_size - 1, -1)
        zeros = np.zeros(added, dtype=np.int64)
        falses = np.zeros(added, dtype=np.bool_)
        self.live = np.concatenate([self.live, falses])
        self.unschedulable = np.concatenate([self.unschedulable, falses])
        self.pod_count = np.concatenate([self.pod_count, zeros])
        self.taint_sets = np.concatenate([self.taint_sets, zeros])
        for table in (self.allocatable, self.requested, self.non_zero_requested):
            for name, column in table.items():
                table[name] = np.concatenate([column, zeros])
        for name, column in self.labels.items():
            self.labels[name] = np.concatenate([column, np.full(added, ABSENT, dtype=np.int64)])

    def _compact_interners(self) -> None:
        """Drops unused interned values: each node has unique labels, and autoscalers add taints with timestamps."""
        old_values = self.label_values.items
        taints = self.taints.items
        self.label_values, self.taints = Interner(), Interner(())
        for key, column in list(self.labels.items()):
            used = [(row, column.item(row)) for row in self.rows.values() if column.item(row) != ABSENT]
            for row, value_id in used:
                column[row] = self.label_values.intern(old_values[value_id])
            if not used:
                del self.labels[key]
        for row in self.rows.values():
            self.taint_sets[row] = self.taints.intern(taints[self.taint_sets.item(row)])
        self._compaction_threshold = max(
            MIN_COMPACTION_SIZE, 2 * (len(self.label_values.items) + len(self.taints.items))
        )

    def add_usage(
        self, row: int, amounts: Mapping[str, int], non_zero: Mapping[str, int], ports: Iterable[HostPort], sign: int
    ) -> None:
        """Adds a pod's resource requests and host ports to the node in `row` (`sign` is 1), or subtracts them (`sign`
        is -1).
        """
        assert sign in (1, -1), sign
        for table, usage in ((self.requested, amounts), (self.non_zero_requested, non_zero)):
            for resource, amount in usage.items():
                self.column(table, resource)[row] += sign * amount
        self.pod_count[row] += sign
        if len(self.changed_rows) >= MAX_USAGE_CHANGES:
            self._begin_generation()
        self.changed_rows.append(row)
        for port in ports:
            port_counts = self.host_ports.setdefault(row, {})
            port_counts[port] = port_counts.get(port, 0) + sign
            if not port_counts[port]:
                del port_counts[port]

    def column(self, table: dict[str, Ints], resource: str) -> Ints:
        values = table.get(resource)
        if values is None:
            values = table[resource] = np.zeros(self.size, dtype=np.int64)
        return values

    def label(self, key: str) -> Ints:
        """Returns an array with the integer ID of each node's value for the label `key`, or ABSENT for nodes without
        that label.
        """
        values = self.labels.get(key)
        return np.full(self.size, ABSENT, dtype=np.int64) if values is None else values

    def mask(self, rows: Iterable[int]) -> Mask:
        result = np.zeros(self.size, dtype=np.bool_)
        for row in rows:
            result[row] = True
        return result

    def mask_of_names(self, names: Iterable[str]) -> Mask:
        """Returns a mask of the named nodes, ignoring unknown names."""
        return self.mask(self.rows[name] for name in names if name in self.rows)

    def labels_of(self, row: int) -> dict[str, str]:
        node = self.nodes[row]
        return node.metadata.labels if node is not None else {}

    def rows_with_label(self, key: str, value: str) -> Set[int]:
        """Returns the row indexes, in the node table, of the nodes that have the label `key=value`."""
        if key not in self._rows_by_label:
            self._rows_by_label[key] = {}
            for row in self.rows.values():
                self._rows_by_label[key].setdefault(self.labels_of(row).get(key), set()).add(row)
        return self._rows_by_label[key].get(value, frozenset())

    def domain_ids(self, key: str) -> Ints:
        """Returns each node's topology domain ID for the label `key`; 0 for nodes without the label."""
        ids = self._domain_ids.get(key)
        if ids is None:
            ids = self._domain_ids[key] = self.label(key) + 1
        return ids
