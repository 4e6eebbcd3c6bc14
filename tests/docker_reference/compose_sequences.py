"""Runs the shell scripts in compose/ with Docker or skiff. NAME.out has what NAME.sh prints with Docker."""

import subprocess
from collections.abc import Callable
from pathlib import Path

from cri_shim.images.builtin_images import find_busybox
from tests.support.waiting import TIMEOUT_FACTOR

DIRECTORY = Path(__file__).with_name("compose")
NAMES = sorted(path.stem for path in DIRECTORY.glob("*.sh"))
#: Sequences that need root's node.
ROOT_ONLY = ("host",)
#: The functions of the scripts. All stderr goes to the file $LOG.
PRELUDE = r"""
set +e
LOG=$PWD.log
exec 3>&2 2>>"$LOG" </dev/null
compose() { echo "+ compose $*" >&2; $ENGINE compose "$@"; }
# Prints only whether a command has succeeded.
step() { if compose "$@" >&2; then echo "$*: ok"; else echo "$*: failed"; fi; }
up() { step up --detach --build "$@"; }
delete_volumes() { echo y | step "$@" down --volumes --remove-orphans; }
inside() { compose exec -T "$1" sh -c "$2"; }
show() { title=$1; shift; echo "$title:" $("$@"); }
succeeds() { title=$1; shift; if "$@" >&2; then echo "$title: yes"; else echo "$title: no"; fi; }
get() { timeout 5 ../busybox wget -qO- "http://$1"; }
running() { compose ps --services | sort; }
# Repeats a shell command until it succeeds.
await() {
  deadline=$(($(date +%s) + WAIT_SECONDS))
  until eval "$1" >&2; do [ "$(date +%s)" -lt $deadline ] || { echo "timed out: $1"; return; }; sleep 0.5; done
}
# `or_reported TITLE WARNING COMMAND...`: a known difference, at which skiff must have printed WARNING.
or_reported() {
  title=$1 warning=$2; shift 2
  if "$@" >&2 || grep -v '^+' "$LOG" | grep -qF "$warning"; then echo "$title: yes, or reported"; fi
}
trap 'kill $BACKGROUND 2>&-; delete_volumes --profile "*" >&2; cat "$LOG" >&3' EXIT
"""


def run_script(shell: Callable[[str], list[str]], engine: str, address: str, project: str, script: str) -> str:
    """Runs a script in the new directory `project`, and returns its stdout.

    `shell` returns the command line for a script. `engine` is "docker" or "skiff", and `address` is the host's.
    """
    # The host of Docker has no BusyBox.
    setup = f"cat > busybox.new; chmod +x busybox.new; mv busybox.new busybox; mkdir {project}; cd {project}\n"
    setup += f"ENGINE={engine} ADDRESS={address} WAIT_SECONDS={round(40 * TIMEOUT_FACTOR)}"
    with open(find_busybox(), "rb") as busybox:
        command = shell(setup + PRELUDE + script)
        result = subprocess.run(command, stdin=busybox, capture_output=True, text=True, timeout=600 * TIMEOUT_FACTOR)
    print(result.stderr, result.stdout)
    return result.stdout


def run_sequence(shell: Callable[[str], list[str]], engine: str, address: str, name: str) -> str:
    return run_script(shell, engine, address, name, (DIRECTORY / f"{name}.sh").read_text())


def recording(name: str) -> Path:
    return DIRECTORY / f"{name}.out"
