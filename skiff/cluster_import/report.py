"""The report of an import: printed before anything is written, and kept in the state directory."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

import msgspec

from skiff.cluster_import.source_cluster import SourceCluster
from skiff.cluster_import.volumes import DataDirectory

MAX_EXAMPLES = 5


class ImportReport(msgspec.Struct, frozen=True, kw_only=True):
    """Has the names of objects, never their contents. The mappings are those of ImportPlan."""

    source: SourceCluster
    settings: dict[str, str]
    #: By flag: where a setting comes from.
    origins: dict[str, str] = {}
    imported: list[str]
    skipped: dict[str, list[str]]
    unreadable: dict[str, list[str]]
    changed: dict[str, list[str]]
    warnings: dict[str, list[str]]
    data: list[DataDirectory]


def format_report(report: ImportReport, verbose: bool) -> Iterator[str]:
    """Yields the lines of the report. Unless `verbose`, long lists of objects are shortened."""
    source = report.source
    activity = f", last active at {source.last_activity}" if source.last_activity else ""
    yield f"Source: {' '.join([source.distribution, *source.kubelet_versions])}{activity}"
    yield "New cluster:"
    for flag, value in report.settings.items():
        yield f"  {flag}={value}" + (f"  (from {report.origins[flag]})" if flag in report.origins else "")
    yield from _section("Not imported", report.skipped, verbose)
    yield "  The CA and keys: existing kubeconfigs and tokens do not work in the new cluster"
    yield "  Files on the nodes: images, logs, registry settings, component configuration"
    yield "  Volume data: NO VOLUME DATA ARE COPIED"
    yield from _section("Imported with changes", report.changed, verbose)
    yield from _section("Warnings", report.warnings, verbose)
    if report.data:
        yield "\nData that you must put in place after the import, once the source is stopped:"
        yield from (f"  {directory}" for directory in report.data)
    kinds = Counter(title.partition(" ")[0] for title in report.imported)
    counts = ", ".join(f"{count} {kind}" for kind, count in sorted(kinds.items()))
    yield f"\n{len(report.imported)} objects to import: {counts}"
    yield from _section("Unreadable", report.unreadable, verbose)


def _section(heading: str, groups: Mapping[str, Sequence[str]], verbose: bool) -> Iterator[str]:
    if groups:
        yield f"\n{heading}:"
    for explanation, names in sorted(groups.items()):
        yield f"  {explanation}"
        shown = names if verbose else names[:MAX_EXAMPLES]
        yield from (f"      {name}" for name in shown)
        if len(shown) < len(names):
            yield f"      and {len(names) - len(shown)} more (see --verbose)"
