"""Installs the pinned packages and the project into .venv, and compiles them: `install_packages.py [runtime]`.

python-environment.sh runs this in the clone's root with the interpreter of .venv, which may still be empty. pip fetches
uv, which installs the rest several times faster. Whatever uv cannot do, pip does. Both require the hashes.
"""

import ensurepip
import importlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import sysconfig
import tempfile
import zipfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pip_settings

VENV = Path(sys.prefix)
SITE_PACKAGES = Path(sysconfig.get_path("purelib"))
PIP = sys.executable, "-m", "pip", "--disable-pip-version-check"
PIP_SCRIPT = '#!/bin/sh\nexec "$(dirname "$0")/python" -m pip "$@"\n'
#: Exists while packages are being changed, since one that has only some of its files would count as installed.
UNFINISHED = VENV / ".unfinished"
#: Output of pip and uv that is neither progress nor a problem.
NOISE = re.compile(
    r"$|Looking in|Requirement already|Ignoring|Using |Successfully|WARNING: Location|Installing collected"
    r"|(Resolved|Prepared|Installed|Uninstalled|Audited|Checked) \d| [-+~] | +(Download|Using cached|Buil|━)"
    r"| +(Attempting uninstall|Found existing|Uninstalling|Successfully)"
)
#: Directories of the clone and of site-packages from which no node and no command imports anything.
NOT_COMPILED_IN_CLONE = ("build", "deploy", "dist", "docs", "findings", "proto", "tools")
NOT_COMPILED_PACKAGES = ("pip", "setuptools", "numpy/distutils", "numpy/f2py")


def say(message: str) -> None:
    print(f"setup: {message}", flush=True)


def run(command: Sequence[str | Path], environment: Mapping[str, str] | None = None) -> None:
    """Runs pip or uv, and condenses its output into progress lines. Raises CalledProcessError or OSError."""
    fetched = 0
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, "errors": "replace"}
    with started(command, env=environment, **output) as process:
        for line in process.stdout or ():
            if line.startswith(("Collecting ", "Processing ")):
                fetched += 1
                if fetched % 25 == 0:
                    say(f"{fetched} packages fetched")
            elif line.startswith("Downloading "):
                say(f"fetching {line.removeprefix('Downloading ').strip()}")
            elif not NOISE.match(line):
                print(line, end="", flush=True)


@contextmanager
def started(command: Sequence[str | Path], **options: object) -> Iterator[subprocess.Popen[str]]:
    """Runs a command while the block runs, and then waits for it. Raises CalledProcessError if it fails.

    An exception, including Ctrl-C, kills the process, so that none outlives this script.
    """
    with subprocess.Popen(command, **options) as process:  # type: ignore[call-overload]
        try:
            yield process
            process.wait()
        except BaseException:
            process.kill()
            process.wait()
            raise
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, command)


def add_pip() -> None:
    """Gives .venv the pip that came with this Python. Unpacking its wheel takes a twentieth of ensurepip's time."""
    if (SITE_PACKAGES / "pip").exists():
        return
    # Distributions keep the wheel in a directory of their own.
    directories = sysconfig.get_config_var("WHEEL_PKG_DIR"), Path(ensurepip.__file__).with_name("_bundled")
    name = f"pip-{ensurepip.version()}-*.whl"
    wheels = [wheel for directory in directories if directory for wheel in Path(directory).glob(name)]
    if wheels:
        with zipfile.ZipFile(wheels[0]) as wheel:
            wheel.extractall(SITE_PACKAGES)
        for script in (VENV / "bin/pip", VENV / "bin/pip3"):
            script.write_text(PIP_SCRIPT)
            script.chmod(0o755)
    else:
        run([sys.executable, "-m", "ensurepip", "--default-pip"])
    importlib.invalidate_caches()


class Installer:
    """Installs packages without their dependencies: with uv until it fails once, and otherwise with pip."""

    def __init__(self, cache: Path, reinstall: bool) -> None:
        """Fetches uv. `cache` is a new directory for it, and `reinstall` also replaces what seems to be installed."""
        self._flags = ["--no-deps", *(["--force-reinstall"] if reinstall else [])]
        self._uv: list[str | Path] = []
        self._uv_environment: dict[str, str] = {}
        try:
            flags, self._uv_environment = pip_settings.uv_settings()
        except pip_settings.UntranslatableError as error:
            say(f"using pip instead of uv: {error}")
            return
        # Building uv from its sources would take far longer than it saves. pip's errors are repeated by its next run.
        fetch = *self._pip, "--quiet", "--only-binary=:all:", "--require-hashes", "--requirement=requirements/uv.txt"
        if subprocess.run(fetch, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=False).returncode:
            say("using pip instead of uv: pip could not install requirements/uv.txt")
            return
        # uv links files from its cache and does not check their hashes again, so it never gets a shared one.
        self._uv = [VENV / "bin/uv", "pip", "install", f"--python={sys.executable}", f"--cache-dir={cache}"]
        self._uv += ["--color=never", *flags, *self._flags]

    @property
    def _pip(self) -> list[str]:
        return [*PIP, "install", "--no-compile", "--progress-bar=off", *self._flags]

    def install(self, *arguments: str | Path) -> None:
        """Runs `pip install` or its equivalent. Raises CalledProcessError."""
        if self._uv:
            try:
                added = [argument for argument in arguments if argument not in self._uv]  # uv rejects repeated flags
                run([*self._uv, *added], self._uv_environment)
                return
            except subprocess.CalledProcessError as error:
                say(f"using pip instead of uv, which exited with status {error.returncode}")
            except OSError as error:
                say(f"using pip instead of uv, which cannot run: {error.strerror}")
            finally:
                (VENV / ".lock").unlink(missing_ok=True)  # uv lets all users write to it
            self._uv = []
        run([*self._pip, *arguments])


def find_sources(root: Path, excluded: Sequence[str]) -> list[str]:
    """Returns the Python files below `root`, except tests, hidden directories and the relative paths in `excluded`."""
    skipped = {root / name for name in excluded}
    sources = []
    for parent, directories, files in os.walk(root):
        for name in list(directories):
            if name == "tests" or name.startswith(".") or Path(parent, name) in skipped:
                directories.remove(name)
        sources += [os.path.join(parent, name) for name in files if name.endswith(".py")]
    return sources


@contextmanager
def compiling(sources: Sequence[str], processes: int) -> Iterator[None]:
    """Writes bytecode while the block runs, and then waits for the rest.

    Sandboxed components and other users cannot write it, and would compile their modules at every start.
    """
    with ExitStack() as stack:
        for number in range(processes):
            names = stack.enter_context(tempfile.TemporaryFile())
            names.write(os.fsencode("\n".join(sources[number::processes])))
            names.seek(0)
            # Errors go to stdout. stderr only gets warnings about other people's code, and the traceback of a Ctrl-C.
            command = sys.executable, "-m", "compileall", "-q", "-i", "-"
            stack.enter_context(started(command, stdin=names, stderr=subprocess.DEVNULL))
        yield


def install_project(installer: Installer, work: Path) -> None:
    """Installs the clone in editable mode. `work` contains the wheels of requirements/build.txt."""
    # `install --editable` would run setuptools twice, the first time only for dependencies that are not wanted.
    build = "import sys; from setuptools import build_meta; build_meta.build_editable(sys.argv[1])"  # PEP 660
    (schemas,) = work.glob("kubernetes_validate-*.whl")
    environment = os.environ | {"PYTHONPATH": str(schemas)}
    built = subprocess.run([sys.executable, "-P", "-c", build, work], env=environment, capture_output=True, text=True)
    if built.returncode:
        print(built.stdout + built.stderr, flush=True)
    built.check_returncode()
    installer.install("--no-index", "--force-reinstall", *work.glob("skiff_cluster-*.whl"))
    # `pip list` and `pip freeze` would otherwise name the temporary wheel instead of the clone (PEP 610).
    for origin in SITE_PACKAGES.glob("skiff_cluster-*.dist-info/direct_url.json"):
        origin.write_text(json.dumps({"url": Path.cwd().as_uri(), "dir_info": {"editable": True}}))
    # The installers' scripts would only say "No module named skiff" after an upgrade of the system's Python.
    run([sys.executable, "deploy/setup/guard_scripts.py", VENV / "bin/skiff", VENV / "bin/skiffctl"])


def install_all(requirements: Sequence[str], work: Path, reinstall: bool) -> None:
    """Runs the steps. Most use one core or wait for the network, so each runs alongside another."""
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    pins = {pin for name in requirements for pin in re.findall(r"^[^ #\n]+==", Path(name).read_text(), re.MULTILINE)}

    say("fetching the installer uv, and compiling skiff")
    with compiling(find_sources(Path.cwd(), NOT_COMPILED_IN_CLONE), max(1, cores - 1)):
        add_pip()
        installer = Installer(work / "cache", reinstall)

    say(f"installing {len(pins)} Python packages into .venv")
    # A package of 17,000 files, of which setup.py reads four: it is read as a wheel, without unpacking it.
    download = *PIP, "download", "--quiet", "--quiet", "--no-deps", "--require-hashes", f"--dest={work}"
    with started([*download, "--requirement=requirements/build.txt"]):
        # The requirements are complete, so nothing is resolved: what somebody releases tomorrow changes nothing here.
        installer.install("--require-hashes", *(f"--requirement={name}" for name in requirements))
    installer.install("--no-index", *work.glob("setuptools-*.whl"))

    say("compiling the packages, and installing skiff")
    # The module that finds the project is replaced meanwhile, and is compiled when Python next starts.
    sources = [name for name in find_sources(SITE_PACKAGES, NOT_COMPILED_PACKAGES) if "/__editable__" not in name]
    with compiling(sources, cores):
        install_project(installer, work)


def main() -> None:
    runtime_only = sys.argv[1:] == ["runtime"]
    requirements = ["requirements/runtime.txt"]
    if not runtime_only:
        requirements.append("requirements/dev.txt")
    was_interrupted = UNFINISHED.exists()
    # This is on the filesystem of .venv, so that files are written once, and /tmp may be small.
    UNFINISHED.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=UNFINISHED) as work:
        install_all(requirements, Path(work), was_interrupted)
    shutil.rmtree(UNFINISHED)
    (VENV / ".runtime").touch()
    if not runtime_only:
        (VENV / ".ready").touch()
    say(".venv ready")


if __name__ == "__main__":
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("setup: interrupted; run the same command again to finish .venv")
    except subprocess.CalledProcessError:
        sys.exit("setup: .venv is not ready; fix the error above and run the same command again")
    except PermissionError as error:
        sys.exit(f"setup: {error}; if root has installed into this clone before, use sudo again")
    except OSError as error:
        sys.exit(f"setup: {error}")
