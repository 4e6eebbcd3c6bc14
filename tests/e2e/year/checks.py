"""Compares the cluster and its repository with the ledger and the model. Each check returns a text for the table."""

import json
import re
import ssl
import tempfile
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

import pytest
from cryptography import x509

from apimachinery import Obj
from contracts.storage_operations import AUTOMATIC_LABEL, Phase
from skiff.repository import worker_passwords
from tests.e2e.nodes import skiff
from tests.e2e.year.applications import APPLICATIONS, NOTES, WIKI, Application
from tests.e2e.year.retention_model import Backup, retained
from tests.e2e.year.site import AgingCluster
from tests.support.hosts.host import CommandFailedError
from tests.support.waiting import eventually

CLUSTER_SETTINGS = "extra-config: {kubelet.max-pods: 77, apiserver.service-node-port-range: 29000-32767}"
_CERTIFICATE_FILES = "pki/**/*.crt", "kubelet/pki/*-current.pem", "kubeconfig/*.conf"


def live_data(site: AgingCluster) -> str:
    count = 0
    for application in APPLICATIONS:
        start = site.now()
        count += site.ledger.check(application.name, site.read(application), start, site.now())
    return f"all {count} writes are there"


def status(site: AgingCluster) -> str:
    def is_healthy() -> bool:
        result = site.server.skiff("status", "--timeout=100s", check=False)
        print(result.stdout, result.stderr, flush=True)
        return result.returncode == 0 and f"nodes: {len(site.nodes)} Ready" in result.stdout

    eventually(is_healthy, "`skiff status` to succeed", 120, pause=5)
    return "status is ok"


def settings(site: AgingCluster) -> str:
    """Checks the effects of CLUSTER_SETTINGS, or their absence, and that each node has its leased address."""
    is_changed = site.state.is_reconfigured
    for node in site.items("nodes"):
        name, status = node["metadata"]["name"], node["status"]
        assert status["capacity"]["pods"] == ("77" if is_changed else "110"), (name, status["capacity"])
        [address] = [entry["address"] for entry in status["addresses"] if entry["type"] == "InternalIP"]
        assert address in [host.address for host in site.nodes], (name, address)
    service = "create", "service", "nodeport", "probe", "--tcp=80", "--node-port=29000", "--dry-run=server"
    if is_changed:
        site.kubectl(*service)
        return "the changed settings apply"
    with pytest.raises(CommandFailedError, match="not in the valid range"):
        site.kubectl(*service)
    return "the default settings apply"


def everything(site: AgingCluster) -> str:
    return f"{live_data(site)}; {status(site)}; {settings(site)}; {retention(site)}"


def created(obj: Obj) -> float:
    return datetime.fromisoformat(obj["metadata"]["creationTimestamp"]).timestamp()


def record_backups(site: AgingCluster, since: float = 0.0) -> list[Obj]:
    """Waits until a backup has begun since a time, and none runs. Updates the model, and returns those backups."""

    def finished_runs() -> list[Obj]:
        runs = sorted(site.items("clusterbackups"), key=created)
        is_idle = all(Phase(run.get("status", {}).get("phase", "Pending")).is_final for run in runs)
        return runs if is_idle and created(runs[-1]) >= since else []

    state = site.state
    runs = eventually(finished_runs, "a finished backup", 400, pause=2)
    for run in runs:
        identifier, spec = run["status"].get("backup"), run.get("spec", {})
        if not identifier or identifier in (*state.expired, *(backup.id for backup in state.backups)):
            continue
        is_of_rollback = run["metadata"]["name"].startswith("rollback")
        names = [state.rolled_back] if is_of_rollback else [application.name for application in APPLICATIONS]
        backup = Backup(identifier, created(run), site.now(), names, is_complete=run["status"]["phase"] == "Succeeded")
        state.backups.append(backup)
        if spec.get("scheduled") or AUTOMATIC_LABEL in run["metadata"].get("labels", {}):
            last_cycle = max(other.cycle or 0 for other in state.backups)
            backup.cycle = last_cycle if spec.get("nodes") else last_cycle + 1
            kept = retained(state.backups, state.keep, state.keep_monthly)
            state.expired += [other.id for other in state.backups if other not in kept]
            state.backups = kept
    site.save()
    return [run for run in runs if created(run) >= since]


def restic(site: AgingCluster, *words: str, worker: str = "", main_password: str = "") -> str:
    """Runs restic on the laptop, by default with the owner's present password. Raises CommandFailedError."""
    location = site.repository / f"worker-{worker}" if worker else site.repository
    password = main_password or site.state.password
    if worker:
        password = worker_passwords.derive(password, worker)
    flags = f"--repo={location}", "--no-lock", "--no-cache"
    return site.laptop.run("env", f"RESTIC_PASSWORD={password}", "restic", *flags, *words).stdout


def data_snapshots(site: AgingCluster) -> set[str]:
    """Returns the IDs of the snapshots in all repositories, except those of skiff's own records."""
    workers = [path.name.removeprefix("worker-") for path in site.repository.glob("worker-*")]
    listings = [json.loads(restic(site, "snapshots", "--json", worker=worker)) for worker in ("", *workers)]
    return {entry["id"] for listing in listings for entry in listing if "skiff-manifest" not in entry.get("tags", ())}


def _manifest_snapshots(site: AgingCluster) -> dict[str, str]:
    """Returns the snapshot of each manifest, by the ID of its backup."""
    listing = json.loads(restic(site, "snapshots", "--json", "--tag=skiff-manifest"))
    tags = {tag: entry["id"] for entry in listing for tag in entry["tags"]}
    return {tag.removeprefix("backup="): snapshot for tag, snapshot in tags.items() if tag.startswith("backup=")}


def retention(site: AgingCluster) -> str:
    record_backups(site)
    found = set(_manifest_snapshots(site))
    expected = {backup.id for backup in site.state.backups}
    assert found == expected, f"missing backups: {expected - found}; not expired: {found - expected}"
    return f"{len(site.state.backups)} backups remain, {len(site.state.expired)} expired"


def repository(site: AgingCluster) -> str:
    """Checks that skiff lists exactly the model's backups, and that restic has their snapshots and no others."""
    summary = retention(site)
    assert site.state.expired
    listed = re.findall(r"(?m)^[0-9a-f]{8}", skiff(site.server, "backup", "list"))
    assert sorted(listed) == sorted(backup.id[:8] for backup in site.state.backups), site.state.backups
    expected = set[str]()
    for snapshot in _manifest_snapshots(site).values():
        manifest = json.loads(restic(site, "dump", snapshot, "manifest.json"))
        parts = [*manifest["nodes"], *manifest["volumes"]]
        expected |= {part[key] for part in parts for key in ("snapshot", "changes") if part.get(key)}
    found = data_snapshots(site)
    assert found == expected, f"missing snapshots: {expected - found}; left over: {found - expected}"
    return f"{summary}; restic has exactly their {len(found)} snapshots"


def backup_contents(site: AgingCluster) -> str:
    """Extracts each volume of each backup, and compares it with the ledger at that time."""

    def check(backup: Backup, application: Application) -> int:
        with tempfile.TemporaryDirectory(dir=site.nas) as scratch:
            archive, copy = Path(scratch, "volume.tar"), Path(scratch, "volume")
            site.server.sh(f"skiff backup extract {application.volume} / - --backup={backup.id} > {archive}")
            copy.mkdir()
            site.laptop.run("tar", "--extract", "--touch", "--file", archive, "--directory", copy)
            found = application.read_copy(copy)
        print(f"backup {backup.id}: {application.name} has {len(found)} records", flush=True)
        return site.ledger.check(application.name, found, backup.start, backup.end)

    pairs = [(backup, app) for backup in site.state.backups for app in APPLICATIONS if app.name in backup.applications]
    with ThreadPoolExecutor(3) as pool:
        counts = list(pool.map(lambda pair: check(*pair), pairs))
    return f"{len(counts)} volumes of {len(site.state.backups)} backups have their {sum(counts)} writes, none later"


def certificate_expiries(site: AgingCluster) -> dict[str, float]:
    """Returns when the certificates in the nodes' files and on their ports expire, except for CAs."""
    pems = {"server:6443": ssl.get_server_certificate((site.server.address, 6443)).encode()}
    for node in site.nodes:
        pems[f"{node.name}:10250"] = ssl.get_server_certificate((node.address, 10250)).encode()
        for path in (path for pattern in _CERTIFICATE_FILES for path in node.directory.glob(pattern)):
            name, content = str(path.relative_to(site.nas)), path.read_bytes()
            if embedded := re.search(rb'client-certificate-data"?: "?([\w+/=]+)', content):
                pems[name] = b64decode(embedded[1])
            elif path.suffix != ".conf":
                pems[name] = content
    parsed = {name: x509.load_pem_x509_certificate(pem) for name, pem in pems.items()}
    return {name: each.not_valid_after_utc.timestamp() for name, each in parsed.items() if each.issuer != each.subject}


def certificates(site: AgingCluster) -> str:
    first, current = site.state.certificates, certificate_expiries(site)
    assert max(first.values()) < site.now(), f"some needed no renewal: {first}"
    stale = [name for name in {*first, *current} if current.get(name, 0) < site.now() + 180 * 86_400]
    assert not stale, f"not renewed: {stale}"
    for application in (WIKI, NOTES):  # one on each node, with root's own kubeconfig, which verifies the server
        site.server.run("kubectl", "exec", "-n", application.name, "deployment/app", "--", "true")
    return f"all {len(first)} of the installation have expired and were renewed; kubectl exec works"
