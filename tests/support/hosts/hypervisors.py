"""The two ways to run a test host's own kernel: QEMU where there is KVM, and User-Mode Linux (UML) elsewhere.

Both run in a directory with the host's disk.img, use the tap devices `lan` and `ssh`, and write the console to stdout.
"""

import os
import platform
import subprocess
from collections.abc import Sequence
from pathlib import Path

from tests.support.hosts.build_cache import ROOT, build

_SSH_MAC = "02:00:00:00:00:01"
_KERNEL_ARGUMENTS = "rw", "net.ifnames=0", "systemd.show_status=error"


class UserModeLinux:
    """Has one CPU and no AppArmor. Computation is nearly native; system calls and page faults are slow."""

    def __init__(self) -> None:
        self._kernel = build("uml-kernel", inputs=["tests/vm/uml.options"])
        self.disk = build("root") / "disk.img"

    def command(self, memory_mib: int, mac: bytes, shared: Sequence[Path], extra: Sequence[str] = ()) -> list[str]:
        # Each system call switches between two processes of this machine, which is much faster on one CPU.
        cpus = sorted(os.sched_getaffinity(0))
        return [
            *("taskset", "--cpu-list", str(cpus[mac[-1] % len(cpus)])),
            *("env", f"UML_KERNEL={self._kernel}", str(ROOT / "tests/vm/uml-start.sh")),
            *(f"mem={memory_mib}M", "seccomp=on", "uml_dir=.", "dummy.numdummies=0", "ifb.numifbs=0"),
            *("ubd0=disk.img", "root=/dev/ubda", "con=null", "con0=null,fd:1", *_KERNEL_ARGUMENTS, *extra),
            "sysctl.kernel.io_uring_disabled=2",  # a process that unmapped its ring has corrupted UML's page tables
            f"vec0:transport=tap,ifname=lan,mac={mac.hex(':')}",
            f"vec1:transport=tap,ifname=ssh,mac={_SSH_MAC}",
        ]

    def fstab(self, shared: Sequence[Path]) -> str:
        return "".join(f"none {path} hostfs hostfs={path}\n" for path in shared)


class Qemu:
    """Boots Debian's kernel. `accelerator` is "kvm", or "tcg" for emulation."""

    def __init__(self, accelerator: str, release: str = "trixie") -> None:
        package = "qemu-system-x86_64=qemu-system-x86"
        subprocess.run(["bash", ROOT / "deploy/setup/system-packages.sh", "only", package], check=True)
        self._accelerator = accelerator
        self._files = build("root", "linux-image-amd64", release)
        self.disk = self._files / "disk.img"

    def command(self, memory_mib: int, mac: bytes, shared: Sequence[Path], extra: Sequence[str] = ()) -> list[str]:
        arguments = "root=/dev/vda", "console=ttyS0", "no_timer_check", "mitigations=off", *_KERNEL_ARGUMENTS, *extra
        # With two emulated CPUs, a kernel has crashed while it patched its own code.
        cpus = "2" if self._accelerator == "kvm" else "1"
        command = [
            *("qemu-system-x86_64", "-accel", self._accelerator, "-cpu", "max,la57=off", "-smp", cpus),
            *("-m", str(memory_mib), "-nodefaults", "-display", "none", "-serial", "stdio"),
            *("-kernel", f"{self._files}/kernel", "-initrd", f"{self._files}/initrd", "-append", " ".join(arguments)),
            *("-drive", "file=disk.img,format=raw,if=virtio", "-device", "virtio-rng-pci"),
        ]
        for tap, address in (("lan", mac.hex(":")), ("ssh", _SSH_MAC)):
            command += "-nic", f"tap,ifname={tap},mac={address},model=virtio-net-pci,script=no,downscript=no"
        for index, path in enumerate(shared):
            command += "-virtfs", f"local,path={path},mount_tag=shared{index},security_model=passthrough"
        return command

    def fstab(self, shared: Sequence[Path]) -> str:
        return "".join(f"shared{index} {path} 9p trans=virtio\n" for index, path in enumerate(shared))


def _has_hardware_virtualization() -> bool:
    """Returns whether KVM can boot Debian's kernel. Without VT-x or AMD-V, /dev/kvm needs a special one."""
    cpu_flags = Path("/proc/cpuinfo").read_text().split()
    return os.access("/dev/kvm", os.W_OK) and ("vmx" in cpu_flags or "svm" in cpu_flags)


def hypervisor(release: str = "") -> UserModeLinux | Qemu:
    """Returns the fastest one, or that of ACCEL: kvm, tcg or uml. Builds what the cache lacks.

    With a Debian `release`, it boots that release's own kernel, which needs QEMU.
    """
    assert platform.machine() == "x86_64", "test hosts with their own kernel need an x86-64 machine"
    accelerator = os.environ.get("ACCEL") or ("kvm" if _has_hardware_virtualization() else "uml")
    if release:
        return Qemu("tcg" if accelerator == "uml" else accelerator, release)
    return UserModeLinux() if accelerator == "uml" else Qemu(accelerator)


if __name__ == "__main__":  # fills the cache outside of any test's timeout and network namespace
    hypervisor()
    build("sshfs")
