"""Selects the copy of each program that a node runs, and links those that are not the host's into `Layout.programs`.

That directory comes first in the node's search path. Since its own path never changes, the shims of running containers
find runc there after an upgrade has removed the previous version.
"""

import functools
import os
import shutil
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from component_base import host_programs
from component_base.durability import rename, write_file
from component_base.host_programs import REQUIREMENTS, Feature
from component_base.processes import read_text_or_empty
from component_base.suggested_commands import shell_command
from skiff.node.config import component_processes
from skiff.node.config.component_processes import NFTABLES_PORTMAP, RUNTIME_RECORD
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import executables, program_probes, runc_advisories
from skiff.node.host.file_permissions import untrusted_writer
from skiff.node.host.program_choice import Candidates, Choice, Source, choose, describe, without_downgrade
from skiff.node.host.program_probes import ProbeResult, State
from skiff.node.host.standard_files import is_own_file

SHIM = "containerd-shim-runc-v2"
#: The nftables backend of earlier portmap plugins also captures traffic to other hosts (their issue 1209).
PORTMAP_NFTABLES_SINCE = (1, 9)
_PROBE_THREADS = 4
#: A file in containerd's root directory, so that it stays with the state that it describes.
_STATE_VERSION = "skiff-version"


def host_path(name: str) -> str | None:
    """Returns the path of the host's copy of a program, or None."""
    if name == "cni":
        directory = component_processes.cni_directory()
        return str(directory) if (directory / "bridge").exists() else None
    if os.path.isabs(name):
        return name if os.path.exists(name) else None
    if name == "busybox" and (static := shutil.which("busybox.static", path=executables.host_search_path())):
        return static
    path = executables.host_search_path()
    # One that may not be executed is denied, and not missing.
    return shutil.which(name, path=path) or shutil.which(name, os.F_OK, path)


def bundled_path(name: str) -> str | None:
    """Returns the path of the copy that this installation brings, or None."""
    path = host_programs.BUNDLE / ("cni" if name == "cni" else f"bin/{name}")
    return str(path) if path.exists() else None


def _linked_path(name: str, layout: Layout) -> str | None:
    link = layout.programs / name
    if executables.has_selected(layout) and os.path.exists(link):
        return os.readlink(link)
    return None


def _ignores_links(layout: Layout) -> bool:
    """Returns whether the node has its directory of links, but does not trust it. Only root can tell."""
    return os.geteuid() == 0 and os.path.exists(layout.programs) and not executables.has_selected(layout)


class Selector:
    """Probes and selects the programs of one node. It changes nothing, and runs each probe only once."""

    def __init__(self, node: ClusterSettings, layout: Layout) -> None:
        self._overrides = dict(entry.split("=", 1) for entry in node.programs)
        self._layout = layout
        self.v6 = 6 in node.ip_versions
        self._probe = functools.cache(self._run_probe)
        self._choices: dict[str, Choice] = {}

    def choose_all(self, names: Collection[str]) -> dict[str, Choice]:
        with ThreadPoolExecutor(_PROBE_THREADS) as threads:
            return dict(zip(names, threads.map(self.choose, names), strict=True))

    def choose(self, name: str) -> Choice:
        if name not in self._choices:
            self._choices[name] = self._choose_shim() if name == SHIM else self._choose(name)
        return self._choices[name]

    def find(self, name: str) -> str:
        """Returns the path of the selected copy if it works, otherwise ""."""
        result = self.choose(name).result
        return result.path if result.is_ok else ""

    def is_pending(self, name: str) -> bool:
        """Returns whether the node runs another copy than the selected one, until its next start."""
        if not REQUIREMENTS[name].is_bundled:
            return False
        if not executables.has_selected(self._layout) and not _ignores_links(self._layout):
            return False
        choice, linked = self.choose(name), _linked_path(name, self._layout)
        if not _needs_link(choice):
            return linked is not None
        return linked is None or not _is_same_copy(linked, choice.result.path)

    def _run_probe(self, name: str, path: str | None) -> ProbeResult:
        result = program_probes.probe(REQUIREMENTS[name], path, self.v6)
        if name == "containerd":
            return without_downgrade(result, containerd_state_version(self._layout))
        return result

    def _choose(self, name: str) -> Choice:
        if override := self._overrides.get(name):
            return self._overridden(name, override)
        candidates = Candidates(
            self._probe(name, self._host_path(name)),
            lambda: self._probe(name, bundled_path(name)),
            lambda: self._probe(name, _linked_path(name, self._layout)),
        )
        if name == "runc":
            candidates = replace(candidates, objection=_known_escapes)
        elif name == "cni":
            candidates = replace(candidates, objection=self._lacks_host_ports)
        elif name == "nft":
            candidates = replace(candidates, conflict=self._nft_conflict())
        return choose(candidates)

    def _host_path(self, name: str) -> str | None:
        """This node's own copies of the bundled CNI plugins, in /opt/cni/bin, would never be updated as the host's."""
        path = host_path(name)
        if name == "cni" and path and bundled_path(name) and is_own_file(Path(path, "bridge"), self._layout):
            return None
        return path

    def _overridden(self, name: str, value: str) -> Choice:
        reason = f"set by --program {name}={value}"
        if value == Source.HOST:
            return Choice(Source.HOST, self._probe(name, host_path(name)), reason)
        if value == Source.BUNDLED:
            choice = Choice(Source.BUNDLED, self._probe(name, bundled_path(name)), reason)
        elif not os.path.exists(value):
            return Choice(Source.CUSTOM, ProbeResult(State.MISSING, value), reason)
        elif problem := _untrusted_writer(name, Path(value)):
            return Choice(Source.CUSTOM, ProbeResult(State.DENIED, value, error=problem), reason)
        else:
            choice = Choice(Source.CUSTOM, self._probe(name, value), reason)
        if name == "nft" and choice.result.is_ok and (conflict := self._nft_conflict()):
            return replace(choice, result=replace(choice.result, state=State.UNSUITABLE, error=conflict))
        return choice

    def _choose_shim(self) -> Choice:
        """Returns the shim of the selected containerd, since the two belong to one release."""
        containerd = self.choose("containerd")
        if containerd.source is Source.HOST:
            return Choice(Source.HOST, self._probe(SHIM, host_path(SHIM)))
        if containerd.result.state is State.DENIED:
            return containerd
        path = os.path.join(os.path.dirname(containerd.result.path), SHIM)
        return Choice(containerd.source, self._probe(SHIM, path if os.path.exists(path) else None), "as containerd")

    def _nft_conflict(self) -> str:
        """An nft that cannot write our rules may also fail to read them, and with them the host's whole firewall."""
        if bundled_path("nft") and self._probe("nft", host_path("nft")).state is State.UNSUITABLE:
            return "the bundled nft writes rules that this one cannot list, which would break the host's firewall tools"
        return ""

    def _lacks_host_ports(self, plugins: ProbeResult) -> str:
        if _has_nftables_portmap(plugins) or not self._lacks_iptables():
            return ""
        return "its host ports need iptables, which does not work on this host"

    def _lacks_iptables(self) -> bool:
        return self.choose("iptables").result.state in (State.MISSING, State.BROKEN)

    def uses_nftables_portmap(self) -> bool:
        """Returns whether host ports use nftables, as they do where iptables does not work and the plugins can."""
        if not _has_nftables_portmap(self.choose("cni").result):
            return False
        if self.choose("iptables").result.state is State.UNKNOWN:
            return (self._layout.programs / NFTABLES_PORTMAP).exists()
        return self._lacks_iptables()


def _untrusted_writer(name: str, path: Path) -> str:
    """Returns who else could change a program that the owner has chosen, or what runs with it; "" if nobody."""
    files = [path]
    if name == "cni" and path.is_dir():
        files += path.iterdir()
    elif name == "containerd":
        files.append(path.with_name(SHIM))
    return next(filter(None, map(untrusted_writer, files)), "")


def _has_nftables_portmap(plugins: ProbeResult) -> bool:
    """Debian's builds, which include the bundled ones, do not tell their version."""
    return plugins.version >= PORTMAP_NFTABLES_SINCE or host_programs.is_bundled(plugins.path)


def _known_escapes(runc: ProbeResult) -> str:
    escapes = runc_advisories.escapes_of(runc.path)
    return f"it has known container escapes ({', '.join(escapes)})" if escapes else ""


def _selectable(node: ClusterSettings, layout: Layout) -> list[str]:
    """Returns the programs for which this node has a choice. A clone has one if a package has run the node before."""
    names = [name for name, row in REQUIREMENTS.items() if row.is_bundled]
    if host_programs.BUNDLE.is_dir():
        return names
    overridden = {entry.partition("=")[0] for entry in node.programs}
    if "containerd" in overridden:
        overridden.add(SHIM)
    return [name for name in names if name in overridden or _linked_path(name, layout)]


def apply(node: ClusterSettings, layout: Layout, report: Callable[[str], None]) -> None:
    """Selects the node's programs, updates its links, and makes this process use them. Raises OSError.

    A program that fails its probe raises nothing, so that it cannot keep a node from booting.
    """
    selector = Selector(node, layout)
    choices = selector.choose_all(_selectable(node, layout))
    targets = {name: choice.result.path for name, choice in choices.items() if _needs_link(choice)}
    layout.programs.mkdir(exist_ok=True)
    for name in REQUIREMENTS:
        if REQUIREMENTS[name].is_bundled and _update_link(layout.programs / name, targets.get(name)):
            _report_change(name, choices.get(name), report)
    executables.use_search_path(layout)
    if targets and _ignores_links(layout):
        command = shell_command("chown root", layout.state, layout.programs)
        report(f"warning: the programs selected for {', '.join(targets)} do not run; run `{command}`, then `skiff up`")
    _record_runtime(layout, targets)
    if node.pods and selector.uses_nftables_portmap():
        write_file(layout.programs / NFTABLES_PORTMAP, b"", 0o644)
    else:
        (layout.programs / NFTABLES_PORTMAP).unlink(missing_ok=True)
    if layout.containerd_root.is_dir() and not containerd_state_version(layout):  # an earlier version has started it
        _record_containerd_version(
            layout, program_probes.probe(REQUIREMENTS["containerd"], host_path("containerd")).version
        )


def _needs_link(choice: Choice) -> bool:
    """One that others can replace, or that would harm the host's nft, must not run even if the owner has chosen it."""
    return choice.source is not Source.HOST and choice.result.state in (State.OK, State.UNKNOWN)


def _update_link(link: Path, target: str | None) -> bool:
    """Points a link to `target` atomically, or removes it. Returns whether the node now runs another copy."""
    current = os.readlink(link) if link.is_symlink() else None
    if current == target:
        return False
    if target is None:
        link.unlink()
        return True
    temporary = link.with_name(f".{link.name}.{os.getpid()}")
    temporary.unlink(missing_ok=True)
    temporary.symlink_to(target)
    rename(temporary, link)
    return current is None or not _is_same_copy(current, target)


def _is_same_copy(first: str, second: str) -> bool:
    """The bundled programs of all versions of skiff count as one."""
    return first == second or (host_programs.is_bundled(first) and host_programs.is_bundled(second))


def _report_change(name: str, choice: Choice | None, report: Callable[[str], None]) -> None:
    if choice is None or not _needs_link(choice):
        report(f"{REQUIREMENTS[name].title}: using the host's")
    elif name != SHIM and host_path(name):  # a fresh host would get a dozen such lines
        report(f"{REQUIREMENTS[name].title}: using {choice.result.path}; {choice.reason}")


def _record_runtime(layout: Layout, targets: Mapping[str, str]) -> None:
    """Changes the file on whose change containerd restarts. One that an earlier version has started lacks the links."""
    lines = [f"{targets[name]}\n" for name in targets if REQUIREMENTS[name].feature is Feature.CONTAINERD]
    if lines or (layout.programs / RUNTIME_RECORD).exists():
        write_file(layout.programs / RUNTIME_RECORD, "".join(lines).encode(), 0o644)


def containerd_state_version(layout: Layout) -> tuple[int, ...]:
    """Returns the version of the newest containerd that has used this node's state, or () if it is unknown."""
    return program_probes.parse_version(read_text_or_empty(layout.containerd_root / _STATE_VERSION))


def admit_containerd(layout: Layout) -> None:
    """Call it before containerd starts. Raises OSError if it is older than the one that has written the state."""
    executable = shutil.which("containerd")
    result = program_probes.probe(REQUIREMENTS["containerd"], executable)
    checked = without_downgrade(result, containerd_state_version(layout))
    if checked != result:
        raise OSError(f"{describe(result)}: {checked.error}")
    _record_containerd_version(layout, result.version)


def _record_containerd_version(layout: Layout, version: tuple[int, ...]) -> None:
    """Records that this version uses the node's state. A failure must not keep it from starting."""
    if version > containerd_state_version(layout):
        with suppress(OSError):
            layout.containerd_root.mkdir(0o711, exist_ok=True)
            write_file(layout.containerd_root / _STATE_VERSION, program_probes.format_version(version).encode(), 0o644)


def command_for(name: str) -> str:
    """Returns the command that runs a program which is also used on hosts without a node, such as restic.

    Raises OSError, with the remedy, if it is missing or too old. If it fails otherwise, its own error will say more.
    """
    result = _probe_once(name, shutil.which(name))
    if result.state is State.MISSING:
        raise OSError(f"{name} is not installed; {host_programs.install_hint(name)}")
    if result.state is not State.UNSUITABLE:
        return name
    if bundled := bundled_path(name):
        return bundled
    raise OSError(f"{describe(result)}: {result.error}; {host_programs.UPGRADE_HINT}")


def require_working(name: str) -> None:
    """Raises OSError unless a program runs. It is for settings that would otherwise fail only later."""
    result = _probe_once(name, shutil.which(command_for(name)))
    if result.state in (State.BROKEN, State.DENIED):
        raise OSError(f"{result.path} does not run: {result.error}; see `skiff doctor`")


@functools.cache
def _probe_once(name: str, path: str | None) -> ProbeResult:
    return program_probes.probe(REQUIREMENTS[name], path)
