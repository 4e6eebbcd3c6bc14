"""Tests one of the programs in `component_base.host_programs`, where possible with the input that a node gives it.

A probe changes nothing on the host. Those of nft and iptables need root, and otherwise check only the version.
"""

import errno
import json
import os
import re
import signal
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path

from component_base import privileges, subprocesses
from component_base.durability import write_private
from component_base.host_programs import Requirement
from component_base.logs import escape_control_chars
from cri_shim.images.builtin_images import busybox_defect
from kube_proxy.entry import HTTP_PROXY_CONFIG
from kubelet.entry import CNI_PLUGINS, CNI_VERSION

TIMEOUT_SECONDS = 30.0
MAX_ERROR_LENGTH = 200
#: Programs report a failed system call only by its strerror(3), which LC_ALL=C keeps in English.
_DENIALS = tuple(map(os.strerror, (errno.EACCES, errno.EPERM)))
_SHORTAGES = tuple(map(os.strerror, (errno.ENOMEM, errno.EAGAIN, errno.ENOSPC, errno.EMFILE, errno.ENFILE)))
#: HAProxy gives no errno for this.
_JIT_FAILURE = "jit compilation failed"
_VERSION_FLAGS = {
    "containerd-shim-runc-v2": "-v",
    "haproxy": "-v",
    "ip": "-V",
    "mkfs.xfs": "-V",
    "xfs_growfs": "-V",
    "restic": "version",
    "rclone": "version",
    "busybox": "--help",
}
#: They have no flag that only prints something.
_NOT_RUN = ("newuidmap", "/etc/protocols")


class State(StrEnum):
    OK = "ok"
    MISSING = "missing"
    #: It runs, but is too old or was built without something that skiff uses.
    UNSUITABLE = "unsuitable"
    #: It does not run, or the kernel rejects what it requests.
    BROKEN = "broken"
    #: The host's permissions or security policy do not let it do its work.
    DENIED = "denied"
    #: The probe did not finish, for a reason that may pass.
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class ProbeResult:
    state: State
    #: The executable; for the CNI plugins, their directory.
    path: str = ""
    #: Empty if the program does not tell.
    version: tuple[int, ...] = ()
    error: str = ""

    @property
    def is_ok(self) -> bool:
        return self.state is State.OK


class ProbeError(Exception):
    def __init__(self, state: State, message: str) -> None:
        super().__init__(escape_control_chars(message)[:MAX_ERROR_LENGTH])
        self.state = state


def run(command: Sequence[str], on_failure: State, stdin: str = "", variables: Mapping[str, str] = {}) -> str:
    """Runs a command and returns its output. Raises ProbeError, with `on_failure` for an ordinary error exit."""
    environment = {"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C", **variables}
    if libraries := os.environ.get("LD_LIBRARY_PATH"):
        environment["LD_LIBRARY_PATH"] = libraries
    try:
        result = subprocesses.run(
            command, input=stdin, capture_output=True, errors="replace", env=environment, timeout=TIMEOUT_SECONDS
        )
    except subprocess.TimeoutExpired:
        raise ProbeError(State.UNKNOWN, f"no response within {TIMEOUT_SECONDS:.0f} s") from None
    except OSError as error:
        raise ProbeError(_classify(str(error), State.BROKEN), str(error.strerror)) from None
    if result.returncode == -signal.SIGKILL:  # usually the OOM killer
        raise ProbeError(State.UNKNOWN, "it was killed")
    if result.returncode < 0:
        raise ProbeError(State.BROKEN, f"it crashed: {signal.strsignal(-result.returncode)}")
    output = result.stdout + result.stderr
    if result.returncode and _JIT_FAILURE in output:
        raise ProbeError(State.DENIED, "it gets no executable memory for its regular expressions (SELinux's execmem)")
    if result.returncode:
        raise ProbeError(_classify(output, on_failure), _first_error(output) or f"exit code {result.returncode}")
    return str(output)


def _classify(output: str, default: State) -> State:
    if any(text in output for text in _DENIALS):
        return State.DENIED
    if any(text in output for text in _SHORTAGES):
        return State.UNKNOWN
    return default


def _first_error(output: str) -> str:
    lines = [line.strip() for line in output.splitlines() if line.strip()]
    for line in lines:
        if found := re.search(r"(?:Error: |^\[ALERT\].*? : )(.*)", line):  # as nft and HAProxy mark them
            return found[1]
    return lines[0] if lines else ""


def parse_version(output: str) -> tuple[int, ...]:
    """Returns the first version in a program's output, such as (1, 0, 2) for "nftables v1.0.2"; () if it has none."""
    found = re.search(r"(?<![\d.])\d+(\.\d+)+", output.partition("\n")[0])
    return tuple(map(int, found[0].split("."))) if found else ()


def format_version(version: tuple[int, ...]) -> str:
    return ".".join(map(str, version))


def probe(requirement: Requirement, path: str | None, v6: bool = False) -> ProbeResult:
    """Tests the program at `path`, which is None if there is none. With `v6`, the node's pods have IPv6 addresses."""
    if path is None:
        return ProbeResult(State.MISSING)
    result = ProbeResult(State.OK, path)
    if requirement.name in _NOT_RUN:
        return result
    executable = f"{path}/portmap" if requirement.name == "cni" else path
    try:
        output = run([executable, _VERSION_FLAGS.get(requirement.name, "--version")], State.BROKEN)
        result = replace(result, version=parse_version(output))
        if result.version and result.version < requirement.minimum:
            raise ProbeError(State.UNSUITABLE, f"too old; {format_version(requirement.minimum)} or newer is required")
        if check := _CHECKS.get(requirement.name):
            check(path, v6)
    except ProbeError as error:
        return replace(result, state=error.state, error=str(error))
    except OSError as error:
        return replace(result, state=_classify(str(error), State.BROKEN), error=str(error))
    return result


def _check_nft(path: str, v6: bool) -> None:
    from kube_proxy import sample_configs  # lazy: most commands never need it

    if os.geteuid() != 0:
        return
    script = sample_configs.service_script(v6) + sample_configs.bridge_script(v6)
    try:
        run([path, "--check", "--file", "-"], State.UNSUITABLE, script)
    except ProbeError as error:
        if error.state is State.UNSUITABLE and is_kernel_rejection(error):
            return  # no other nft would help; `kernel_probes` reports it
        if error.state is State.UNSUITABLE:
            raise ProbeError(error.state, f"it rejects the rules for IPv{6 if v6 else 4} pods: {error}") from None
        raise


def is_kernel_rejection(error: ProbeError) -> bool:
    """Returns whether nft has passed on an error of the kernel, rather than found one in its input."""
    return bool(re.search("Could not process rule|cache initialization failed|Netlink socket", str(error)))


def _check_haproxy(path: str, _v6: bool) -> None:
    from kube_proxy import sample_configs  # lazy: most commands never need it

    try:
        with tempfile.TemporaryDirectory(prefix="skiff-probe-", dir=_short_temporary_directory()) as directory:
            for name, text in sample_configs.haproxy_files(directory).items():
                write_private(Path(directory, name), text.encode())
            run([path, "-c", "-f", f"{directory}/{HTTP_PROXY_CONFIG}"], State.UNSUITABLE)
    except OSError as error:
        raise ProbeError(State.UNKNOWN, f"cannot write a sample configuration: {error}") from None


def _short_temporary_directory() -> str:
    """The configuration names Unix sockets in it, whose paths are limited. A node's own are below /run, too."""
    return "/run" if os.access("/run", os.W_OK) else "/tmp"


def _check_cni(directory: str, _v6: bool) -> None:
    for plugin in CNI_PLUGINS:
        if not os.path.exists(f"{directory}/{plugin}"):
            raise ProbeError(State.UNSUITABLE, f"the plugin {plugin} is missing")
        request = json.dumps({"cniVersion": CNI_VERSION})
        output = run([f"{directory}/{plugin}"], State.BROKEN, request, {"CNI_COMMAND": "VERSION"})
        if f'"{CNI_VERSION}"' not in output.partition("supportedVersions")[2]:
            raise ProbeError(State.UNSUITABLE, f"the plugin {plugin} does not support CNI {CNI_VERSION}")


def _check_iptables(path: str, _v6: bool) -> None:
    """Adds a rule with the extensions that the CNI plugin portmap uses, in a network namespace of its own."""
    if privileges.can_mount():
        matches = "-p tcp -m comment --comment probe -m addrtype --dst-type LOCAL -m multiport --dports 80"
        rule = f"-w -t nat -A PREROUTING {matches} -j DNAT --to-destination 192.0.2.1"
        run(["unshare", "--net", path, *rule.split()], State.BROKEN)


def _check_ip(path: str, _v6: bool) -> None:
    run([path, "-json", "link", "show", "lo"], State.UNSUITABLE)


def _check_busybox(path: str, _v6: bool) -> None:
    if defect := busybox_defect(Path(path).read_bytes()):
        raise ProbeError(State.UNSUITABLE, defect)


_CHECKS: dict[str, Callable[[str, bool], None]] = {
    "nft": _check_nft,
    "haproxy": _check_haproxy,
    "cni": _check_cni,
    "iptables": _check_iptables,
    "ip": _check_ip,
    "busybox": _check_busybox,
}
