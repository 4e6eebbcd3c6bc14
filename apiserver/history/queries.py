"""Reads timelines and charts from the database. Blocks."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import asdict, astuple, replace

from apiserver.history.batch import series_id
from apiserver.history.rows import to_rows
from contracts.history import SAMPLE_SECONDS, Entry, Point

if TYPE_CHECKING:
    from sqlite3 import Connection

MAX_ENTRIES = 2000
#: Samples that are further apart have a gap between them.
GAP_SECONDS = 1.5 * SAMPLE_SECONDS
#: The cluster's gaps concern everybody, and name nothing. If there are too many entries, each source gets its share.
_ENTRIES = """
WITH matching AS (
    SELECT id, tier, end_time, row_number() OVER (PARTITION BY namespace_uid, category ORDER BY end_time DESC) AS age
    FROM entries
    WHERE end_time >= :since AND start_time <= :until AND (
        category = 'gap' AND namespace_uid = ''
        OR :namespace_uid IN ('', namespace_uid)
            AND (category = 'gap' OR :object IN ('', object, workload) AND :category IN ('', category))
    )
)
SELECT start_time, workload, body, cause, log_note, lines
FROM entries LEFT JOIN diagnoses USING (id) LEFT JOIN excerpts USING (id) WHERE id IN (
    SELECT id FROM matching
    ORDER BY row_number() OVER (PARTITION BY tier ORDER BY age, end_time DESC)
    LIMIT :most
)
"""
#: CROSS JOIN makes SQLite look up each round's sample, instead of scanning all samples.
_SAMPLES = """
SELECT time, cpu / 1000.0, memory * 1024, disk * 1024, volumes * 1024, other_disks * 1024
FROM rounds CROSS JOIN samples ON samples.round = rounds.round AND series = ?
WHERE time BETWEEN ? AND ? ORDER BY time
"""


class Query(msgspec.Struct, frozen=True, kw_only=True):
    """An authorized request. Empty fields select everything."""

    resource: str
    namespace_uid: str = ""
    object: str = ""
    category: str = ""
    since: float
    until: float
    #: The number of intervals of a chart.
    points: int = 360


def read_entries(
    query: Query, connection: Connection, with_logs: bool = False
) -> tuple[list[Entry], float | None, bool]:
    """Returns the rows of a timeline, the time of the oldest round, and whether there may be more entries."""
    entries = []
    for start, workload, body, cause, note, lines in connection.execute(
        _ENTRIES, asdict(query) | {"most": MAX_ENTRIES}
    ):
        # An update keeps these columns: by then, the pod that led to the workload may be gone.
        entry = replace(msgspec.json.decode(body, type=Entry), start=start, workload=workload)
        log = tuple(lines.split("\n")) if lines and with_logs else ()
        entries.append(replace(entry, diagnosis=cause or "", log=log, logNote=note or ""))
    (oldest,) = connection.execute("SELECT min(time) FROM rounds").fetchone()
    return to_rows(entries), oldest, len(entries) == MAX_ENTRIES


def read_points(query: Query, connection: Connection) -> list[Point]:
    """Returns the peaks of each interval. Every gap is kept, however short it is compared with an interval."""
    series = series_id(query.namespace_uid, query.object)
    interval = 0.0
    points: list[Point] = []
    previous = None
    for time, *values in connection.execute(_SAMPLES, (series, query.since, query.until)):
        interval = interval or SAMPLE_SECONDS * (1 + (query.until - time) / query.points // SAMPLE_SECONDS)
        if previous is not None and time - previous > GAP_SECONDS:
            points += [Point(previous + SAMPLE_SECONDS), Point(time, *values)]
        elif previous is None or time // interval != previous // interval:
            points.append(Point(time, *values))
        else:
            points[-1] = Point(time, *map(_peak, zip(astuple(points[-1])[1:], values, strict=True)))
        previous = time
    return points


def _peak(values: Sequence[float | None]) -> float | None:
    return max((value for value in values if value is not None), default=None)
