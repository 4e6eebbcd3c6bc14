"""The schedules of commit 78240e613 carry over, and only the workers that had credentials keep getting them."""

import asyncio
import json
import re
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from contracts.storage_operations import SHARED_WITH_ANNOTATION, WITHDRAW_ANNOTATION
from skiff.backup import credentials, legacy_schedule
from skiff.backup.restic import RepositoryAccess
from skiff.node.config import settings
from skiff.storage import schedule
from skiff.storage.agent.backups import Identity, NodeBackups
from skiff.storage.relay import backends
from tests.unit.skiff.backup.fakes import FakeNode

MAIN = RepositoryAccess("s3:https://nas/bucket", "main-marker", {"AWS_SECRET_ACCESS_KEY": "key-marker"})
OWN = RepositoryAccess("rest:own", "own-marker")


def write_old_file(site: FakeNode, node: str, access: RepositoryAccess, revision: int, keep: int = 30) -> Path:
    environment = {**access.environment, "GOOGLE_API_KEY": "unrelated"}
    stored = {"location": access.location, "password": access.password, "environment": environment}
    body = {"access": stored, "every_seconds": 3600.0, "keep": keep, "keep_monthly": 12, "revision": revision}
    (file := site.layouts[node].backup_repository).write_text(json.dumps(body))
    return file


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeNode:
    """As that commit leaves a cluster with the worker w."""
    site = FakeNode(tmp_path, monkeypatch, MAIN)
    site.add_node("w")
    site.layout.backup_credentials.unlink()
    site.schedule["spec"] |= {"intervalSeconds": 3600, "keep": 30, "keepMonthly": 12, "shareStorageCredentials": True}
    write_old_file(site, "a", MAIN, 10)
    write_old_file(site, "w", MAIN.for_worker("w"), 10)
    return site


def start(site: FakeNode) -> dict[str, tuple[str, int, int]]:
    """Starts the upgraded node twice. Returns the repository and retention of each schedule that is on."""
    asyncio.run(schedule.carry_over(site.cluster))
    found = asyncio.run(schedule.read_all(site.cluster))
    asyncio.run(schedule.carry_over(site.cluster))
    assert asyncio.run(schedule.read_all(site.cluster)) == found
    return {
        name: (s.spec.repository, s.spec.keep, s.spec.keepMonthly) for name, s in found.items() if not s.spec.suspend
    }


def gets_key_as_old_version(site: FakeNode, node: str) -> bool:
    site.received.clear()
    site.overrides[node, NodeBackups.identify] = AsyncMock(return_value=Identity(b"", False))
    site.back_up()
    site.overrides.clear()
    assert b"main-marker" not in site.received[node]
    return b"key-marker" in site.received[node]


def test_the_first_relayed_backup_removes_a_workers_credentials_for_good(site: FakeNode) -> None:
    assert start(site) == {"default": (str(MAIN), 30, 12)}
    assert credentials.repositories(site.layout) == {str(MAIN): MAIN}
    assert gets_key_as_old_version(site, "w")
    assert [bool(backup.node("w").snapshot) for backup in site.backups] == [True]
    assert "unrelated" not in site.layouts["w"].backup_repository.read_text()
    assert site.back_up() == []
    assert not any(layout.backup_repository.exists() for layout in site.layouts.values())
    assert site.schedule["metadata"]["annotations"] == {WITHDRAW_ANNOTATION: "w"}
    assert site.warnings() == ["backup storage access"]
    assert not gets_key_as_old_version(site, "w")


@pytest.mark.parametrize("reason", ["not shared", "joined again", "rotated", "restored"])
def test_a_worker_gains_nothing_by_claiming_an_old_version(site: FakeNode, reason: str) -> None:
    site.schedule["spec"]["shareStorageCredentials"] = reason != "not shared"
    start(site)
    if reason == "joined again":
        site.api.objects["nodes"][1]["metadata"]["uid"] = "new"
    elif reason == "rotated":
        assert gets_key_as_old_version(site, "w")
        site.skiff(f"backup schedule set --repository={MAIN}", AWS_SECRET_ACCESS_KEY="new-key-marker")
    elif reason == "restored":
        site.schedule["spec"]["credentialsRevision"] = 10
        start(site)
        assert SHARED_WITH_ANNOTATION not in site.schedule["metadata"]["annotations"]
    assert not gets_key_as_old_version(site, "w")
    assert "skiff upgrade" in site.backups[-1].node("w").missing


def test_backups_continue_without_rclone(site: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backends, "lacks_rclone", lambda _: True)
    start(site)
    [problem] = site.back_up()
    assert "keeps its credentials" in problem
    assert site.backups[0].node("w").snapshot


@pytest.mark.parametrize("revision", [0, 10])
def test_a_schedule_that_the_api_lacks_becomes_the_default(site: FakeNode, revision: int) -> None:
    site.api.objects["clusterbackupschedules"].clear()
    write_old_file(site, "a", MAIN, revision)
    assert start(site) == {"default": (str(MAIN), 30, 12)}


def test_a_schedule_that_was_turned_off_meanwhile_stays_off(site: FakeNode) -> None:
    site.schedule["spec"] |= {"suspend": True, "credentialsRevision": 11}
    assert start(site) == {}


@pytest.mark.parametrize(("access", "keep", "is_added"), [(OWN, 30, True), (MAIN, 40, True), (MAIN, 30, False)])
def test_a_control_plane_nodes_own_schedule(
    site: FakeNode, access: RepositoryAccess, keep: int, is_added: bool
) -> None:
    write_old_file(site, "a", access, 0, keep)
    assert start(site) == {"default": (str(MAIN), 30, 12)} | ({"node-a": (str(access), keep, 12)} if is_added else {})
    assert credentials.repositories(site.layout) == {str(access): access}


@pytest.mark.parametrize("access", [OWN, MAIN])
def test_a_workers_own_schedule_stays_until_the_advised_command_replaces_it(
    site: FakeNode, tmp_path: Path, access: RepositoryAccess
) -> None:
    file, layout = write_old_file(site, "w", access.for_worker("w"), 0, keep=40), site.layouts["w"]
    start(site)
    site.back_up()
    site.skiff("backup schedule off")
    [finding] = legacy_schedule.findings(settings.require(layout), layout)
    (tmp_path / "password").write_text(access.password)
    site.skiff(re.findall("`skiff (.*?)`", finding.hint)[0].replace("MAIN_PASSWORD_FILE", f"{tmp_path}/password"))
    assert start(site) == {"node-w": (str(access), 40, 12)}
    assert not file.exists()


@pytest.mark.parametrize(("revision", "flag", "stays"), [(0, "", True), (0, "--yes", False), (10, "--yes", True)])
def test_a_worker_ends_only_its_own_schedule_and_asks(site: FakeNode, revision: int, flag: str, stays: bool) -> None:
    file = write_old_file(site, "w", MAIN.for_worker("w"), revision)
    site.skiff(f"backup schedule off {flag}", int(stays), "w")
    assert file.exists() == stays


def test_a_nodes_own_schedule_carries_over_also_after_another_has_shared_credentials(site: FakeNode) -> None:
    write_old_file(site, "a", OWN, 0)
    credentials.save(site.layout, "default", credentials.inherited(MAIN))
    assert start(site) == {"default": (str(MAIN), 30, 12), "node-a": (str(OWN), 30, 12)}
    site.skiff("backup schedule off --name=node-a")
    assert start(site) == {"default": (str(MAIN), 30, 12)}
