"""Finds in the services' logs what no object may cause: tracebacks, surprises, objects that a service leaves out."""

from __future__ import annotations

import re
from collections.abc import Iterator

_BEGIN = re.compile(r"^\S*T\S+Z (?:DEBUG|INFO|WARNING|ERROR|CRITICAL)\s|^\[\w+\] ")
_WRONG = re.compile(
    r"Traceback \(most|with an unexpected error|shape is not what this service reads|never retrieved|never awaited"
    r"|an unhandled exception|^\S+ CRITICAL|exited with code [1-9]|killed by signal|RuntimeWarning|^\w*Error: ",
    re.MULTILINE,
)
_FRAME = re.compile(r'^\s*File "(?:.*/)?((?:\w+/)+\w+\.py)", line (\d+), in (\S+)', re.MULTILINE)
_ERROR = re.compile(
    r"^\s*([A-Za-z_][\w.]*(?:Error|Exception|Warning|Exceeded|Late|Refused|Expired|Group)\b)", re.MULTILINE
)
_OURS = (
    "apiserver/",
    "controller_manager/",
    "scheduler/",
    "kubelet/",
    "cri_shim/",
    "kube_proxy/",
    "cluster_dns/",
    "kubeclient/",
    "kinds/",
    "apimachinery/",
    "serving/",
    "component_base/",
    "etcd_raft/",
    "simcluster/",
    "skiff/",
)


def faults(text: str) -> Iterator[tuple[str, str]]:
    """(what tells the fault from others, its lines)."""
    for entry in _entries(text):
        if _WRONG.search(entry):
            yield _signature(entry), entry


def _entries(text: str) -> Iterator[str]:
    lines: list[str] = []
    for line in text.splitlines():
        if _BEGIN.match(line) and lines:
            yield "\n".join(lines)
            lines = []
        lines.append(line)
    if lines:
        yield "\n".join(lines)


def _signature(entry: str) -> str:
    frames = [f"{file}:{line} {name}" for file, line, name in _FRAME.findall(entry) if file.startswith(_OURS)]
    kinds = _ERROR.findall(entry)
    if frames:
        return f"{kinds[-1] if kinds else 'error'} at {frames[-1]}"
    # Without frames, the text counts, apart from what names one object.
    head = entry.splitlines()[0].split(maxsplit=2)[-1]
    return re.sub(r"[\w.-]*\d[\w.-]*|/\S+", "…", head)[:160]
