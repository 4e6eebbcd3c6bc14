"""Reports host-wide OOM kills, and a node whose pods may take all of the host's memory."""

from collections.abc import Iterator
from pathlib import Path

from component_base.clock import Clock
from contracts import system_oom
from skiff.node.config import reserved_memory
from skiff.node.config.reserved_memory import MIB
from skiff.node.config.rootless import is_rootless
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host.preflight import Finding

SUBJECT = "memory"
#: A kill is a problem for long enough to cause a notification, and then a note.
PROBLEM_SECONDS = 3600.0
NOTE_SECONDS = 86_400.0


def check(node: ClusterSettings, layout: Layout, clock: Clock) -> Iterator[Finding]:
    if not node.pods:
        return
    record = system_oom.read(Path(node.extra_config.get("kubelet.root-dir", layout.kubelet_root)))
    now = clock.now()
    # The age is negative after the clock was set back.
    if kills := [kill for kill in (record.kills if record else ()) if abs(now - kill.time) < NOTE_SECONDS]:
        age = abs(now - kills[-1].time)
        names = ", ".join(dict.fromkeys(kill.process for kill in kills))
        detail = f"the host ran out of memory, last {age / 60:.0f} minutes ago, and the kernel killed: {names}"
        hint = f"see `journalctl -k` and `systemctl --failed`; add memory, or {_how_to_reserve(node)}"
        is_recent = age < PROBLEM_SECONDS
        yield Finding("system OOM", False, detail, hint, fatal=is_recent, is_note=not is_recent, reason="SystemOOM")
    if not (node.reserved_memory or reserved_memory.is_set_for_kubelet(node) or is_rootless()):
        detail = "none, so a pod within its limit can get other pods and the host's services killed"
        hint = f"{_how_to_reserve(node)}; `skiff up --reserved-memory=0` only removes this note"
        yield Finding("reserved memory", False, detail, hint, fatal=False, is_note=True, reason="MemoryNotReserved")


def _how_to_reserve(node: ClusterSettings) -> str:
    if reserved_memory.is_set_for_kubelet(node):
        return "raise the kubelet's system-reserved memory"
    if size := reserved_memory.reserved_bytes(node):
        return f"reserve more than {size // MIB}Mi with `skiff up --reserved-memory=SIZE`"
    size = reserved_memory.default_bytes(node.role, reserved_memory.host_bytes())
    return f"reserve {size // MIB}Mi with `skiff up --reserved-memory=auto`, which evicts pods that no longer fit"
