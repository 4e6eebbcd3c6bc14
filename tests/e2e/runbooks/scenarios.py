"""The situation that each runbook resolves. The checks look at the result, not at the commands that led to it."""

import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass

from apimachinery import timestamps
from skiff.operations.cluster import is_ready
from tests.e2e.runbooks.site import PASSWORD, PASSWORD_FILE, PATCHED, REBOOT_REQUIRED, REPOSITORY, RunbookCluster
from tests.support.waiting import eventually

APPLICATIONS = "shop", "photos"


@dataclass(frozen=True)
class Task:
    #: What the cluster's owner knows and wants. It names no command.
    description: str
    #: What `read_files` must return afterwards.
    files: dict[str, str]
    check_hosts: Callable[[], None] = lambda: None

    def check(self, site: RunbookCluster) -> None:
        """Raises AssertionError unless the applications run with the right data, and all nodes can be backed up."""
        self.check_hosts()
        nodes = {node["metadata"]["name"]: node for node in site.get("nodes")["items"]}
        assert nodes.keys() == site.hosts.keys(), f"the nodes are {list(nodes)}, but the hosts {list(site.hosts)}"
        for name, node in nodes.items():
            assert is_ready(node), f"node {name} is not Ready"
            assert not node["spec"].get("unschedulable"), f"node {name} is cordoned"
        wrong = {path for path, _ in read_files(site).items() ^ self.files.items()}
        assert not wrong, f"these files are missing, different or unexpected: {sorted(wrong)}"
        back_up(site)


def read_files(site: RunbookCluster) -> dict[str, str]:
    """Returns the checksum of each file that the applications' pods see, by APPLICATION:PATH."""
    files = {}
    for name in APPLICATIONS:
        for line in site.in_application(name, "find . -type f -exec sha256sum {} +").splitlines():
            checksum, path = line.split(maxsplit=1)
            files[f"{name}:{path}"] = checksum
    return files


def back_up(site: RunbookCluster) -> None:
    site.sh("skiff backup schedule run")


def write_new_data(site: RunbookCluster, *applications: str) -> dict[str, str]:
    """Adds a file that no backup has, so that a restore of too much or too old data shows. Returns `read_files`."""
    for name in applications:
        site.in_application(name, f"date > upload-{uuid.uuid4()}")
    return read_files(site)


def delete_file(site: RunbookCluster) -> Task:
    before = read_files(site)
    site.in_application("photos", "rm 2026/cat.jpg")
    back_up(site)
    return Task(
        "Some time ago you deleted /data/2026/cat.jpg in the application `photos`. Get it back, and lose nothing else.",
        before | write_new_data(site, "photos"),
    )


def fail_upgrade(site: RunbookCluster) -> Task:
    write_new_data(site, "shop")
    site.sh("skiff backup create")
    files = write_new_data(site, "photos")
    upgraded = timestamps.format(time.time())
    site.sh("kubectl set env -n shop deploy/shop VERSION=2")
    eventually(lambda: "unknown schema" in site.sh("kubectl logs -n shop deploy/shop || true"), "the crash", pause=1)
    back_up(site)
    return Task(f"You upgraded `shop` at {upgraded}, and it has crashed since. Get it working, with its orders.", files)


def publish_patches(site: RunbookCluster) -> Task:
    def check_hosts() -> None:
        for name, host in site.hosts.items():
            assert host.path(PATCHED).exists(), f"{name} is not patched"
            assert not host.path(REBOOT_REQUIRED).exists(), f"{name} has not rebooted since it was patched"
        check_starts_at_boot(site, *site.hosts)

    for host in site.hosts.values():
        host.path(PATCHED).unlink(missing_ok=True)
    description = "Debian has published a new kernel. Get both hosts to run it, and lose no data."
    return Task(description, write_new_data(site, *APPLICATIONS), check_hosts)


def check_starts_at_boot(site: RunbookCluster, *names: str) -> None:
    for name in names:
        assert site.hosts[name].path("/etc/systemd/system/skiff.service").exists(), f"{name} starts no skiff at boot"


def lose_server(site: RunbookCluster) -> Task:
    write_new_data(site, "shop")
    back_up(site)
    files = write_new_data(site, "photos")
    site.lose("server")
    new = site.add_host("server")
    new.write(PASSWORD_FILE, PASSWORD, "0600")
    description = (
        f"The server has died with its disk. `server` is now an empty host at {new.address}, with skiff and restic. "
        f"The backups are in {REPOSITORY}, and their password in {PASSWORD_FILE}. `worker` still runs. "
        "Get everything back for good."
    )
    return Task(description, files, lambda: check_starts_at_boot(site, "server"))


def lose_worker(site: RunbookCluster) -> Task:
    write_new_data(site, "photos")
    back_up(site)
    files = write_new_data(site, "shop")
    site.lose("worker")
    eventually(lambda: not is_ready(site.get("node/worker")), "the loss is noticed", pause=2)
    return Task("`worker` has died with its disk. Get `photos` running, and the cluster healthy without it.", files)


#: Each has the page runbook-NAME in the manual. They work in any order, except that the last one leaves no worker.
SCENARIOS: dict[str, Callable[[RunbookCluster], Task]] = {
    "deleted-file": delete_file,
    "failed-upgrade": fail_upgrade,
    "patch-and-reboot": publish_patches,
    "server-died": lose_server,
    "node-died": lose_worker,
}
