"""The metrics of one process as Prometheus' text: everything that was published, and the process itself.

The names and units of `process_…` and `python_…` are those of Prometheus' libraries, whose dashboards read them.
"""

import gc
import os
import platform
import resource
from collections.abc import Iterator
from pathlib import Path

from component_base.metrics_text import MetricFamily, format_labels, register_collector, render_registered

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
_PROCESS = Path("/proc/self")


def exposition() -> bytes:
    return render_registered().encode()


@register_collector
def collect_process_metrics() -> Iterator[MetricFamily]:
    # The fields after the name, which may contain spaces; see proc_pid_stat(5).
    fields = (_PROCESS / "stat").read_text().rpartition(")")[2].split()
    ticks = os.sysconf("SC_CLK_TCK")
    boot_time = int(Path("/proc/stat").read_text().partition("\nbtime ")[2].split()[0])
    for name, kind, help_text, value in (
        ("cpu_seconds_total", "counter", "Seconds of CPU used", (int(fields[11]) + int(fields[12])) / ticks),
        ("start_time_seconds", "gauge", "When the process began, in Unix time", boot_time + int(fields[19]) / ticks),
        ("virtual_memory_bytes", "gauge", "Size of the address space", int(fields[20])),
        ("resident_memory_bytes", "gauge", "Memory in use", int(fields[21]) * resource.getpagesize()),
        ("open_fds", "gauge", "Open files", len(os.listdir(_PROCESS / "fd"))),
        ("max_fds", "gauge", "Files that may be open", resource.getrlimit(resource.RLIMIT_NOFILE)[0]),
    ):
        yield MetricFamily(f"process_{name}", kind, help_text, [("", float(value))])


@register_collector
def collect_python_metrics() -> Iterator[MetricFamily]:
    generations = gc.get_stats()
    for name, field, help_text in (
        ("python_gc_objects_collected_total", "collected", "Objects that the garbage collector freed"),
        ("python_gc_objects_uncollectable_total", "uncollectable", "Objects that it could not free"),
        ("python_gc_collections_total", "collections", "Runs of the garbage collector"),
    ):
        samples = [(f'generation="{number}"', float(counts[field])) for number, counts in enumerate(generations)]
        yield MetricFamily(name, "counter", help_text, samples)
    names = ("implementation", "major", "minor", "patchlevel", "version")
    values = (platform.python_implementation(), *platform.python_version_tuple(), platform.python_version())
    yield MetricFamily("python_info", "gauge", "The interpreter", [(format_labels(names, values), 1.0)])
