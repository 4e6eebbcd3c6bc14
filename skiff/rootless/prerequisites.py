"""Checks what a rootless node needs from the host's administrator, and names the commands that provide it."""

import os
import pwd
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

from component_base import subprocesses
from component_base.host_programs import REQUIREMENTS, Feature, install_command, install_hint, package_manager
from component_base.processes import read_text_or_empty
from component_base.suggested_commands import shell_command
from skiff.errors import CommandError
from skiff.node.host.executables import search_path
from skiff.prerequisites import PrerequisiteError, Problem
from skiff.rootless import cgroups

#: What a rootless node needs. Its samples and lessons use the toolbox image.
_FEATURES = (Feature.NODE, Feature.CONTAINERD, Feature.PODS, Feature.TOOLBOX, Feature.ROOTLESS)
#: Images use IDs up to 65535.
SUBORDINATE_IDS = 65536
#: The first kernel that mounts overlayfs in a user namespace.
MIN_KERNEL = (5, 11)


def program(name: str) -> str:
    """Returns the path of a program of `host_programs`. Raises CommandError if it is not installed."""
    if path := shutil.which(name, path=search_path()):
        return path
    raise CommandError(f"{name} is missing; an administrator can {install_hint(name)}")


def require() -> None:
    """Raises one CommandError that lists everything that is missing."""
    if problems := find_problems():
        summary = "this host is not set up for containers without root. An administrator must run"
        raise PrerequisiteError(problems, summary)


def find_problems() -> list[Problem]:
    """Returns everything that is missing. Raises CommandError if this user or kernel cannot have a rootless node."""
    uid = os.geteuid()
    if not uid:
        raise CommandError("a rootless cluster is for ordinary users; run this without sudo, or use `skiff up` as root")
    if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) < MIN_KERNEL:
        raise CommandError(f"containers without root need Linux 5.11 or newer, not {os.uname().release}")
    try:
        user = pwd.getpwuid(uid).pw_name
    except KeyError:
        command = shell_command("sudo useradd -u", uid, "NAME")
        raise CommandError(f"UID {uid} has no account; an administrator can run `{command}`") from None
    return [*_missing_programs(), *inspect_host(Path("/"), user, uid)]


def _missing_programs() -> Iterator[Problem]:
    from skiff.node.host.program_selection import bundled_path, host_path  # slow to import, and rarely needed

    names = [name for name, row in REQUIREMENTS.items() if row.feature in _FEATURES and not row.is_module]
    if not bundled_path("cni"):
        names.append("iptables")
    if missing := [name for name in names if not host_path(name) and not bundled_path(name)]:
        titles = ", ".join(REQUIREMENTS[name].title for name in missing)
        yield Problem(f"Missing programs: {titles}", install_command(missing) or "(install them)")


def inspect_host(root: Path, user: str, uid: int) -> Iterator[Problem]:
    """Yields the problems in the settings of the host whose /etc, /dev, /proc and /sys are below `root`."""
    yield from _subordinate_ids(root, user, uid)
    yield from _user_namespaces(root)
    yield from _delegation(root / "sys/fs/cgroup", user, uid)
    if not os.access(root / "dev/net/tun", os.R_OK | os.W_OK):
        yield Problem("/dev/net/tun is not accessible", "sudo modprobe tun; sudo chmod 666 /dev/net/tun")
    if not (root / "proc/sys/net/bridge").exists():
        command = "sudo modprobe br_netfilter && echo br_netfilter | sudo tee /etc/modules-load.d/skiff-rootless.conf"
        yield Problem("Services and NetworkPolicies need the kernel module br_netfilter", command)


def _subordinate_ids(root: Path, user: str, uid: int) -> Iterator[Problem]:
    if re.search(r"^subid:\s*(?!files)\w", read_text_or_empty(root / "etc/nsswitch.conf"), re.MULTILINE):
        return  # a directory service has them
    for name in ("subuid", "subgid"):
        ranges = re.findall(r"^([^:\n]+):(\d+):(\d+)$", read_text_or_empty(root / "etc" / name), re.MULTILINE)
        owned = sum(int(count) for owner, _, count in ranges if owner in (user, str(uid)))
        if owned < SUBORDINATE_IDS:
            first = max([100_000, *(int(start) + int(count) for _, start, count in ranges)])
            yield Problem(
                f"{user} has {owned} subordinate IDs in /etc/{name}, and needs {SUBORDINATE_IDS}",
                shell_command("sudo usermod", f"--add-{name}s", f"{first}-{first + SUBORDINATE_IDS - 1}", user),
            )


def _user_namespaces(root: Path) -> Iterator[Problem]:
    for name, value in (("user.max_user_namespaces", 15000), ("kernel.unprivileged_userns_clone", 1)):
        if read_text_or_empty(root / "proc/sys" / name.replace(".", "/")) == "0":
            command = f"echo {name}={value} | sudo tee -a /etc/sysctl.d/skiff-rootless.conf && sudo sysctl --system"
            yield Problem("User namespaces are disabled", command)
    if read_text_or_empty(root / "proc/sys/kernel/apparmor_restrict_unprivileged_userns") != "1":
        return
    path = shutil.which("rootlesskit", path=search_path())
    if path is None:
        return  # Ubuntu has a profile for its own package
    result = subprocesses.run([path, "true"], capture_output=True, text=True, check=False)
    if result.returncode and re.search("(?i)permission denied|not permitted", result.stderr):
        profile = (
            f'abi <abi/4.0>, profile skiff-rootlesskit "{os.path.realpath(path)}" flags=(unconfined) {{ userns, }}'
        )
        file = "/etc/apparmor.d/skiff-rootlesskit"
        command = f"{shell_command('echo', profile)} | sudo tee {file} && sudo apparmor_parser -r {file}"
        yield Problem("AppArmor denies user namespaces to rootlesskit", command)


def _delegation(mount: Path, user: str, uid: int) -> Iterator[Problem]:
    if not cgroups.is_v2(mount):
        if not all((mount / name).exists() for name in cgroups.CONTROLLERS):
            description = f"Resource limits need the cgroup controllers {', '.join(cgroups.CONTROLLERS)}"
            yield Problem(description, "(boot with `systemd.unified_cgroup_hierarchy=1 cgroup_enable=memory`)")
        elif not all(os.access(directory / "tasks", os.W_OK) for directory in cgroups.delegated_v1(uid, mount)):
            names = ",".join(path.name.replace(",", "\\,") for path in cgroups.v1_hierarchies(mount))
            directories = f"{cgroups.MOUNT}/{{{names}}}/skiff-{uid}"
            description = "Resource limits need delegated cgroups; with cgroup v1, again after each boot"
            yield Problem(description, f"sudo mkdir -p {directories} && sudo chown -R {uid} {directories}")
        return
    manager = mount / f"user.slice/user-{uid}.slice/user@{uid}.service"
    if not manager.exists():
        command = shell_command("sudo loginctl enable-linger", user)
        if package_manager() == "apt-get":  # elsewhere, the user's bus is no separate package
            command = shell_command("sudo apt-get install dbus-user-session && sudo loginctl enable-linger", user)
        yield Problem(f"Resource limits need the systemd user manager of {user}, which is not running", command)
        return
    delegated = read_text_or_empty(manager / "cgroup.controllers").split()
    if missing := [name for name in cgroups.CONTROLLERS if name not in delegated]:
        file = "/etc/systemd/system/user@.service.d/skiff-rootless.conf"
        write = f"printf '[Service]\\nDelegate=cpu memory pids\\n' | sudo install -D -m 644 /dev/stdin {file}"
        description = f"Resource limits need cgroup controllers that systemd does not delegate: {', '.join(missing)}"
        yield Problem(f"{description}. Log in again afterwards", f"{write} && sudo systemctl daemon-reload")
