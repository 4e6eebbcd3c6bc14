"""Neither access to an agent nor to the API gets a package installed or a node rebooted."""

import copy

import pytest
from msgspec.structs import replace

from contracts.maintenance import PATH
from skiff.maintenance.agent_service import MaintenanceGrant, NodeMaintenance, Verb
from skiff.maintenance.cluster_access import sign_grant
from skiff.maintenance.execution import UNSIGNED
from skiff.maintenance.maintenance_job import Job
from skiff.maintenance.steps import MaintenanceCheckpoint
from skiff.operations.agent_client import AgentError
from skiff.pki import rotation_record
from tests.unit.skiff.maintenance.fake_cluster import FakeCluster, write_ca


@pytest.mark.parametrize("verb", ["prepare", "start", "discard"])
@pytest.mark.parametrize("flaw", ["key", "node", "verb", "connection", "used", "no challenge", "late", "kind"])
async def test_a_flawed_grant_is_denied(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch, verb: Verb, flaw: str
) -> None:
    await fake.submit("Reboot")
    write_ca(fake.layouts["c"])
    if flaw == "late":
        monkeypatch.setattr("skiff.maintenance.agent_service.CALL_SECONDS", -1)
    async with fake.agent("b") as agent, fake.agent("b") as other:
        nonce = "" if flaw == "no challenge" else await agent.call(NodeMaintenance.challenge)
        grant = MaintenanceGrant("b", nonce, verb, "uid", Job("Upgrade", "2", fake.package))
        flawed = {
            "node": replace(grant, node="c"),  # c has passed off b's nonce as its own
            "verb": replace(grant, verb="start" if verb == "discard" else "discard"),
            "connection": replace(grant, nonce=await other.call(NodeMaintenance.challenge)),
        }
        proof = rotation_record.sign(flawed.get(flaw, grant), fake.layouts["c" if flaw == "key" else "a"])
        if flaw == "used":
            await agent.call(getattr(NodeMaintenance, verb), proof)
        with pytest.raises(AgentError, match="lacks proof"):
            await agent.call(getattr(NodeMaintenance, verb), fake.status["checkpoint"] if flaw == "kind" else proof)
    assert not fake.changed


async def test_only_the_signed_file_is_stored(fake: FakeCluster) -> None:
    async with fake.agent("b") as agent:
        with pytest.raises(AgentError, match="no package is expected"):
            await agent.call(NodeMaintenance.upload, b"marker")
        proof = await sign_grant(fake, agent, "prepare", "uid", Job("Upgrade", "2", fake.package))
        await agent.call(NodeMaintenance.prepare, proof)
        await agent.call(NodeMaintenance.upload, bytes(fake.package.size))
        with pytest.raises(AgentError, match="larger than announced"):
            await agent.call(NodeMaintenance.upload, b"marker")
        with pytest.raises(AgentError, match="another checksum"):
            await agent.call(NodeMaintenance.commit)
    assert not fake.layouts["b"].maintenance.exists()


async def test_a_job_runs_once(fake: FakeCluster) -> None:
    await fake.submit("Upgrade")
    async with fake.agent("b") as agent:
        for _ in range(2):
            proof = await sign_grant(fake, agent, "start", fake.objects[PATH]["metadata"]["uid"])
            await agent.call(NodeMaintenance.start, proof)
    assert fake.changed == ["b"]


@pytest.mark.parametrize("forgery", ["none", "own key", "copied object"])
async def test_a_coordinator_signs_nothing_for_a_forged_object(fake: FakeCluster, forgery: str) -> None:
    await fake.submit("Upgrade")
    checkpoint = rotation_record.verify(fake.status["checkpoint"], MaintenanceCheckpoint, fake.layout)
    assert checkpoint
    write_ca(fake.layouts["c"])
    if forgery == "copied object":
        fake.objects[PATH]["metadata"]["uid"] = "copy"
    else:
        fake.status["checkpoint"] = rotation_record.sign(checkpoint, fake.layouts["c"]) if forgery == "own key" else ""
    await fake.coordinate()
    assert (fake.status["message"], fake.changed) == (UNSIGNED, [])


async def test_edits_and_an_old_checkpoint_do_not_get_past_a_failure(fake: FakeCluster) -> None:
    fake.broken.add("b")
    await fake.submit("Upgrade")
    fake.status["finishedNodes"] = 1
    fake.objects[PATH]["spec"]["nodes"] = ["c"]
    recorded = copy.deepcopy(fake.objects[PATH])
    await fake.coordinate()
    fake.objects[PATH] = recorded
    await fake.coordinate()
    assert (fake.status["phase"], fake.changed) == ("Failed", ["b"])


@pytest.mark.parametrize("seconds", [86_400, -86_400])
async def test_a_checkpoint_expires(fake: FakeCluster, seconds: int) -> None:
    await fake.submit("Upgrade")
    fake.time += seconds
    await fake.coordinate()
    assert (fake.status["phase"], fake.changed) == ("Failed", [])
