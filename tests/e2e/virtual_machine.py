"""`make test SUITE=vm`: the cluster of these tests on a whole Debian with systemd, AppArmor and cgroups of version 2.

kubectl runs on this host and all else inside, since programs are 10 to 15 times slower in an emulated machine.
SKIFF_TEST_TIMEOUT_FACTOR says how much longer the tests wait for it.
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import Self

from tests.e2e.cluster import NODE_IP, Cluster, eventually, log
from tests.support.hosts.guest import check_console

#: What tests/vm/disk.sh has made. Its name ends with the processor.
DISK = Path(os.environ.get("SKIFF_TEST_VM", "")).absolute()
CONSOLE = DISK / "console.log"
ACCEL = os.environ.get("ACCEL", "tcg")
#: Ports of this host that lead to the machine's.
SSH, API = 16022, 16444


def qemu() -> list[str]:
    arm = DISK.name.endswith("arm64")
    program = ("qemu-system-aarch64", "-M", "virt") if arm else ("qemu-system-x86_64",)
    # Emulated, the processor of a Raspberry Pi 5, or one that finds pages in four steps instead of five.
    kind = "host" if ACCEL != "tcg" else "cortex-a76" if arm else "max,la57=off"
    # System calls skip defences that nobody needs here. `no_timer_check`: on a busy host the kernel misses ticks that
    # it looks for, and stops. `norandmaps`: QEMU can reuse translated code that has the same address in each process.
    console = "ttyAMA0" if arm else "ttyS0 no_timer_check"
    boot = f"root=/dev/vda rw net.ifnames=0 mitigations=off norandmaps console={console}"
    network = "user,model=virtio-net-pci,restrict=on,net=10.89.77.0/24,host=10.89.77.254"
    forwards = "".join(f",hostfwd=tcp:127.0.0.1:{here}-{NODE_IP}:{there}" for here, there in ((SSH, 22), (API, 6443)))
    return [
        *(*program, "-accel", "tcg,thread=multi" if ACCEL == "tcg" else ACCEL, "-cpu", kind, "-smp", "2", "-m", "5000"),
        *("-nodefaults", "-display", "none", "-serial", f"file:{CONSOLE.name}", "-nic", network + forwards),
        *("-kernel", "kernel", "-initrd", "initrd", "-append", boot, "-device", "virtio-rng-pci"),
        *("-drive", "file=disk.img,format=raw,if=virtio,snapshot=on"),
    ]


class Machine(Cluster):
    process: subprocess.Popen[bytes] | None = None

    @property
    def prefix(self) -> list[str]:
        return []

    def create(self) -> Self:
        return self

    def remove(self) -> None:
        if self.process is not None:
            self.process.terminate()
            self.process.wait()
        shutil.rmtree(self.directory.parent, ignore_errors=True)

    def command(self, *words: str | Path) -> list[str]:
        if Path(words[0]).name.startswith("kubectl"):
            return super().command(*words)
        ssh_options = (
            "StrictHostKeyChecking=no",
            "UserKnownHostsFile=/dev/null",
            "LogLevel=ERROR",
            "ConnectTimeout=60",
        )
        options = (word for option in ssh_options for word in ("-o", option))
        return ["ssh", "-i", f"{DISK}/key", f"-p{SSH}", *options, "root@127.0.0.1", shlex.join(map(str, words))]

    def inside(self, script: str, check: bool = True) -> str:
        whole = f"cd /skiff; PATH=$PWD/.venv/bin:$PATH; {script}"
        return self.run("sh", "-c", whole, check=check, timeout=360).stdout.strip()

    def skiff(self, *arguments: str, check: bool = True, timeout: float = 180) -> subprocess.CompletedProcess[str]:
        return self.run("/skiff/.venv/bin/skiff", *arguments, check=check, timeout=timeout)

    def booted(self, before: str = "") -> str:
        """Waits for a boot whose identity is not `before`, and returns its own."""

        def boot() -> str:
            assert self.process is not None
            assert self.process.poll() is None, "QEMU has exited"
            check_console("the VM", CONSOLE.read_text(errors="replace"))
            result = self.inside("cat /proc/sys/kernel/random/boot_id", check=False)
            return "" if result == before else result

        return str(eventually(boot, "a boot"))

    def boot(self) -> None:
        if self.process is None:
            CONSOLE.write_text("")  # it is read before QEMU truncates it
            self.process = subprocess.Popen(qemu(), cwd=DISK)
            self.booted()

    def up(self) -> str:
        """By README's command."""
        self.boot()
        log.info("make up")
        # Twice, since the controllers that a node needs may end and start again if an emulated machine is too busy.
        output = self.inside("make up || make up")
        self.kubeconfig.parent.mkdir(parents=True, exist_ok=True)
        self.kubeconfig.write_text(self.inside(f"skiff kubeconfig --server=https://127.0.0.1:{API}"))
        return output

    def logs(self) -> str:
        return self.inside("skiff status; tail -n 15 /var/log/skiff/*.log", check=False)
