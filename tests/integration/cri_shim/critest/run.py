"""Runs critest on one runtime after the other, in the namespaces that `run.sh` has made, and prints a table."""

from __future__ import annotations

import argparse
import asyncio
import json
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from tests.integration.cri_shim.critest.images import images
from tests.integration.cri_shim.docker_node import DockerNode
from tests.integration.cri_shim.node import Node, new_directory, running
from tests.integration.cri_shim.registry import Registry, started_registry

#: The registries whose images critest uses. Here their names lead to a registry on loopback.
REGISTRIES = ("registry.k8s.io", "k8s.gcr.io", "gcr.io")
#: One asks for an image by a digest that only upstream's registry has. The other needs a shell that does not run `ls`
#: itself, as Debian's busybox does.
NOT_HERE = "public image with digest should be pulled|runtime should support MaskedPaths"


class PluginNode(Node):
    def prepare(self) -> None:
        super().prepare()
        for name in REGISTRIES:
            (self.registry_hosts / name).mkdir(parents=True)
            (self.registry_hosts / name / "hosts.toml").write_text(
                '[host."http://127.0.0.1"]\n  capabilities = ["pull", "resolve"]\n'
            )


class ShimNode(Node):
    def shim_command(self) -> list[str]:
        mirrors = ",".join(f"{name}=http://127.0.0.1" for name in REGISTRIES)
        return [*super().shim_command(), f"--registry-mirrors={mirrors}"]


RUNTIMES: dict[str, Callable[[], Node]] = {
    "containerd": lambda: PluginNode(new_directory(), containerd_cri=True, subnet=81),
    "shim": lambda: ShimNode(new_directory(), containerd_cri=False, subnet=82),
    "docker": lambda: DockerNode(new_directory(), subnet=83),
}
#: Programs and the Debian packages that have them.
NEEDED = {"containerd": "containerd", "docker-registry": "docker-registry", "busybox": "busybox-static"}


def chosen(only: str | None) -> list[str]:
    """The runtimes to test. Without Docker the others are tested."""
    if missing := [f"{name} (package {package})" for name, package in NEEDED.items() if shutil.which(name) is None]:
        sys.exit(f"make test SUITE=critest needs {', '.join(missing)}")
    if shutil.which("dockerd") is not None:
        return [only] if only else list(RUNTIMES)
    if only == "docker":
        sys.exit("make test SUITE=critest: there is no dockerd; Debian's package docker.io has it")
    sys.stderr.write("docker: not tested, there is no dockerd (package docker.io)\n")
    return [only] if only else ["containerd", "shim"]


def name_registries() -> None:
    """Docker knows no other way to them."""
    with tempfile.NamedTemporaryFile("w", prefix="skhosts") as file:
        file.write(f"127.0.0.1 localhost {' '.join(REGISTRIES)}\n")
        file.flush()
        subprocess.run(["mount", "--bind", file.name, "/etc/hosts"], check=True)


async def fill(registry: Registry) -> None:
    for image in images():
        repository, _, tag = image.name.rpartition(":")
        await registry.push(image, repository, tag)


def results(node: Node, program: str, log: Path, options: list[str]) -> dict[str, str]:
    """What became of each test, by its name."""
    report = node.directory / "critest.json"
    command = [
        program,
        f"-runtime-endpoint=unix://{node.socket}",
        f"-image-endpoint=unix://{node.socket}",
        f"-ginkgo.skip={NOT_HERE}",
        "-ginkgo.no-color",
        f"-ginkgo.json-report={report}",
        *options,
    ]
    with log.open("wb") as file:
        subprocess.run(command, stdout=file, stderr=file, check=False)
    specs = json.loads(report.read_text())[0]["SpecReports"] or []
    return {
        " ".join([*(spec["ContainerHierarchyTexts"] or ()), spec["LeafNodeText"]]): spec["State"]
        for spec in specs
        if spec["LeafNodeType"] == "It"
    }


def table(found: dict[str, dict[str, str]]) -> str:
    """Counts, then every test that does not have the same result on all runtimes or has failed."""
    counts = {name: Counter(states.values()) for name, states in found.items()}
    rows = [["", *found], ["---"] * (1 + len(found))]
    rows += [[state, *(str(counts[name][state]) for name in found)] for state in ("passed", "failed", "skipped")]
    for test in sorted({test for states in found.values() for test in states}):
        states = [states_of.get(test, "-") for states_of in found.values()]
        if "failed" in states or len(set(states)) > 1:
            rows.append([test.removeprefix("[k8s.io] "), *states])
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def failed_runtimes(found: dict[str, dict[str, str]]) -> list[str]:
    """Returns the runtimes that passed no test, or are ours and failed one. containerd's plugin is only the peer."""
    return [
        name
        for name, states in found.items()
        if "passed" not in states.values() or (name != "containerd" and set(states.values()) - {"passed", "skipped"})
    ]


async def main() -> None:
    parser = argparse.ArgumentParser(prog="make test SUITE=critest CRITEST=PROGRAM", description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--only", choices=tuple(RUNTIMES))
    parser.add_argument("--logs", type=Path, default=Path("build/critest"), help="directory for what critest prints")
    given, options = parser.parse_known_args()
    runtimes = chosen(given.only)
    given.logs.mkdir(parents=True, exist_ok=True)
    name_registries()
    found: dict[str, dict[str, str]] = {}
    async with started_registry(port=80) as registry:
        await fill(registry)
        for name in runtimes:
            node, log = RUNTIMES[name](), given.logs / f"{name}.log"
            async with running(node):
                found[name] = await asyncio.to_thread(results, node, given.program, log, options)
            sys.stderr.write(f"{name}: done, see {log}\n")
    sys.stdout.write(table(found))
    if failed := failed_runtimes(found):
        sys.exit(f"critest failed on: {', '.join(failed)}")


if __name__ == "__main__":
    asyncio.run(main())
