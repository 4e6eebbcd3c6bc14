"""Keeps a node's daemons in a systemd service that stops the pods first.

A process inherits the cgroup of the command that started it, usually a login session's. systemd kills all processes
of a session when a shutdown begins, or at logout, and containerd then kills the containers whose shims have died.
Moving a process to another cgroup does not interrupt it. See https://systemd.io/CGROUP_DELEGATION.
"""

import os
from collections.abc import Iterator

from component_base.clock import Clock
from component_base.processes import child_pids, start_ticks
from kube_proxy.entry import http_proxy_pid
from skiff.errors import CommandError
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import selinux, systemd, transient_unit
from skiff.node.host.preflight import Finding
from skiff.node.supervisor import launch, status
from skiff.node.workflow import Reporter

SUBJECT = "systemd unit"
RISK = "a logout or shutdown may kill the pods without SIGTERM"
#: Processes may fork or exit while they are moved.
MAX_ATTEMPTS = 5


def ensure(layout: Layout, report: Reporter) -> bool:
    """Moves a running node's daemons into its service. On failure, reports a warning and returns False."""
    supervisor = launch.supervisor_pid(layout)
    if not systemd.manages(supervisor):
        return True
    try:
        if service := _service_running(supervisor):
            _move_daemons(layout, service, report)
            transient_unit.stop(layout)
        elif command := status.command_line(supervisor):
            transient_unit.start(layout, python=command[0])
            _move_daemons(layout, transient_unit.name(layout), report)
    except (CommandError, OSError) as error:
        report(f"warning: {RISK}, so run `skiff down` first: {error}")
        return False
    return True


async def repair(layout: Layout, clock: Clock, report: Reporter) -> None:
    """Like `ensure`, for commands. Also replaces a supervisor whose unit was uninstalled. Raises CommandError.

    That one remains the unit's main process in any cgroup, so a shutdown would stop the components before the pods.
    """
    supervisor = launch.supervisor_pid(layout)
    if not systemd.manages(supervisor) or launch.is_supervised(layout) or not ensure(layout, report):
        return
    if systemd.show(systemd.UNIT, "MainPID") == str(supervisor) and not _is_loaded(systemd.UNIT):
        command = status.command_line(supervisor)
        await launch.kill_supervisor(layout, clock)
        await launch.replace_supervisor(layout, clock, [word for word in command if word != launch.FINISH_FLAG])
        systemd.reset_failed()
        ensure(layout, report)  # an earlier version's supervisor does not move itself


def _check_selinux(node: ClusterSettings, layout: Layout) -> Iterator[Finding]:
    try:
        detail, hint = selinux.describe_denials_at_boot(node, layout), selinux.HINT
    except selinux.QueryError as error:
        detail, hint = str(error), selinux.QUERY_HINT
    if detail:
        yield Finding(SUBJECT, False, detail, hint, fatal=False, reason="HostRequirementUnmet")


def check(node: ClusterSettings, layout: Layout, clock: Clock) -> Iterator[Finding]:
    """Yields a warning if daemons of this node are outside of its service, or if a boot would not run it as it is."""
    yield from _check_selinux(node, layout)
    supervisor = launch.supervisor_pid(layout)
    if not systemd.manages(supervisor):
        return
    command = status.command_line(supervisor)
    if command and not layout.upgrade_marker.exists() and (other := systemd.other_installation(layout, command[0])):
        detail = f"this node runs {command[0]}, but {systemd.UNIT} would start another version at boot: {other}"
        hint = "run `skiff upgrade` of the version that you want; pods keep running"
        yield Finding(SUBJECT, False, detail, hint, fatal=False, reason="ComponentOutdated")
    if misplaced := _daemons_outside(layout, _service_running(supervisor) or transient_unit.name(layout)):
        detail = f"processes of this node are in {', '.join(sorted(set(misplaced.values())))}: {RISK}"
        yield Finding(
            SUBJECT,
            False,
            detail,
            "`skiff up` moves them; pods keep running",
            fatal=False,
            reason="ComponentOutsideUnit",
        )


def _is_loaded(unit: str) -> bool:
    return systemd.show(unit, "LoadState") != "not-found"


def _service_running(supervisor: int) -> str:
    """Returns the service that runs the supervisor in the foreground: skiff.service or the owner's own, or else "".

    A service that has merely run `skiff up`, such as cloud-init or cron, does not lead the supervisor's session.
    """
    unit = systemd.unit_of(systemd.cgroup_of(supervisor))
    is_main = unit.endswith(".service") and systemd.show(unit, "MainPID") == str(os.getsid(supervisor))
    return unit if is_main and _is_loaded(unit) else ""


def _move_daemons(layout: Layout, unit: str, report: Reporter) -> None:
    """Moves daemons until none is outside of `unit`. Raises CommandError."""
    if not (misplaced := _daemons_outside(layout, unit)):
        return
    failure = CommandError(f"some processes stay outside of {unit}")
    for _ in range(MAX_ATTEMPTS):
        try:
            systemd.attach(unit, list(misplaced))
        except CommandError as error:
            failure = error
        if not (misplaced := _daemons_outside(layout, unit)):
            report(f"moved this node's processes into {unit}")
            return
    raise failure


def _daemons_outside(layout: Layout, unit: str) -> dict[int, str]:
    """Returns the current unit, by PID, of each daemon that is not in `unit`."""
    misplaced = {}
    for pid in _daemons(layout):
        cgroup = systemd.cgroup_of(pid)
        # A pod with hostPID can imitate a command line, and must not escape from its limits.
        if cgroup and "/kubepods" not in cgroup and systemd.unit_of(cgroup) != unit:
            misplaced[pid] = systemd.unit_of(cgroup) or cgroup
    return misplaced


def _daemons(layout: Layout) -> list[int]:
    """Returns the node's processes, except for the shims' children, which runc moves into the containers' cgroups."""
    pending = [
        *status.find(lambda argv: argv == ["wireguard-go", layout.wireguard_device]),
        http_proxy_pid(layout.http_proxy),
        *(process.pid for process in status.processes(layout.status) if status.is_running(process.pid, process.argv)),
        launch.supervisor_pid(layout),
    ]
    found = dict.fromkeys(launch.containerd_shim_pids(layout))
    while pending:
        if (pid := pending.pop()) not in found:
            found[pid] = None
            pending += child_pids(pid)
    return [pid for pid in found if start_ticks(pid)]  # a zombie cannot be moved
