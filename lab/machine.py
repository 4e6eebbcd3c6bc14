"""Starts, stops and removes this machine's single lab of network namespaces."""

import fcntl
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from lab.cluster import Lab
from lab.hosts import CABLE, Host, Lan, leave_this_machine
from lab.installations import installation, net

STATE = Path("/var/lib/skiff-lab")
#: Which installation is there, with how many workers, and whether it was complete once.
NOTE = STATE / "lab.json"
LOCK = Path("/run/skiff-lab.lock")
KUBECONFIG = Path("build/lab/kubeconfig").absolute()
DOWN = "`make lab-down HOSTS=namespaces`"


class LabError(Exception):
    """An error for the user; the message says what to do."""


def progress() -> Callable[[str], None]:
    began = time.monotonic()
    return lambda text: print(f"{time.monotonic() - began:6.0f} s  {text}", flush=True)


def found() -> tuple[Lab, bool] | None:
    """The lab of this machine, and whether it was complete once."""
    try:
        noted = json.loads(NOTE.read_text())
    except FileNotFoundError:
        return None
    made = installation(noted["lab"], noted["workers"])
    return Lab(made, STATE, Lan(CABLE, noted["net"]), progress()), noted["complete"]


def note(name: str, workers: str, addresses: str, complete: bool) -> None:
    NOTE.write_text(json.dumps({"lab": name, "workers": workers, "net": addresses, "complete": complete}))


def start_command() -> str:
    """What to type to start the lab that is there."""
    noted = json.loads(NOTE.read_text())
    workers = f" WORKERS={noted['workers']}" if noted["workers"] else ""
    return f"make lab-up HOSTS=namespaces LAB={noted['lab']}{workers}"


@contextmanager
def alone() -> Iterator[None]:
    """Holds the lab's lock. Raises LabError if another command is starting, stopping or removing the lab."""
    with LOCK.open("w") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise LabError("another command is starting or stopping the lab; wait for it to finish") from None
        yield


def up(name: str, workers: str) -> None:
    made, there = installation(name, workers), found()
    if there is not None and not there[1]:
        there[0].remove()  # An interrupted start: nobody has used it.
        leave_this_machine()
        there = None
    if there is not None and there[0].made != made:
        raise LabError(f"another lab already exists; `{start_command()}` starts it, {DOWN} removes it")
    if is_running():
        raise LabError("this lab is already running; `make lab-stop` stops it")
    if f"{net()}." in subprocess.run(["ip", "route"], check=True, capture_output=True, text=True).stdout:
        raise LabError(f"this machine has a route to {net()}.0 already; choose another network, e.g. LAB_NET=10.92.1")
    STATE.mkdir(parents=True, exist_ok=True)
    note(name, workers, net(), there is not None)
    lab = Lab(made, STATE, Lan(CABLE, net()), progress())
    lab.connect(to_this_machine=True)
    if there is None:
        lab.make()
    else:
        lab.bring_back()
    note(name, workers, net(), True)
    lab.write_kubeconfig(KUBECONFIG)
    say_what_next(lab)


def say_what_next(lab: Lab) -> None:
    client = "kubectl" if shutil.which("kubectl") else str(Path(sys.executable).with_name("skiffctl"))
    node = (lab.workers or lab.masters)[0]
    make = "sudo make" if "SUDO_USER" in os.environ else "make"
    print(f"""
The lab is up. Try:
  export KUBECONFIG={KUBECONFIG}
  {client} get nodes -o wide
  {client} apply -f deploy/samples/hello.yaml && {client} rollout status deployment/hello
  curl http://{node.address}:30080/
  {make} lab-shell HOST={node.name}     # a shell on that host: `skiff status`, `skiff down`, `ip route`
  {make} lab-stop                     # all hosts are off, and keep their disks
  {make} lab-down HOSTS=namespaces    # deletes it""")


def is_running() -> bool:
    return Path(f"/run/netns/{CABLE}-lan").exists()


def present() -> Lab:
    there = found()
    if there is None:
        raise LabError("there is no lab; `make lab-up HOSTS=namespaces` makes one")
    return there[0]


def stop() -> None:
    """Stops the lab and keeps its state on disk."""
    lab = present()
    if is_running():
        lab.stop()
    leave_this_machine()
    print(f"The lab is off. `{start_command()}` starts it again, with LAB_NET=10.92.1 at other addresses.")


def down() -> None:
    present().remove()
    leave_this_machine()
    KUBECONFIG.unlink(missing_ok=True)


def shell(name: str) -> None:
    """Replaces this process with a shell on the named host."""
    hosts: dict[str, Host] = {host.name: host for host in present().hosts}
    if name not in hosts:
        raise LabError(f"unknown host '{name}'; available: {', '.join(hosts)}")
    if not is_running():
        raise LabError(f"the lab is off; `{start_command()}` starts it")
    programs = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    os.environ |= {"PATH": programs, "KUBECONFIG": str(KUBECONFIG), "PS1": r"\h# "}
    command = hosts[name].command("bash", "--norc")
    os.execvp(command[0], command)
