"""What `skiff install` and `skiff doctor` say about a policy's answers. `security-policies` asks a real policy."""

from dataclasses import dataclass, field
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner, Result

from skiff.commands.install import install
from skiff.lifecycle import startup
from skiff.node.config import settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import preflight, selinux, systemd
from skiff.node.supervisor import unit_membership

NODE = ClusterSettings(node_name="a")
#: The number of the permission `read` in the class `file`; its bit is 0x2.
READ = 2


@dataclass
class Policy:
    """Starts each program in a domain of its name."""

    layout: Layout
    #: The access vector and the flags of each domain, in hexadecimal. Others may do everything.
    access: dict[str, tuple[str, str]] = field(default_factory=dict)
    error: OSError | None = None

    def query(self, name: str, context: str, path: Path | str, _object_class: str) -> str:
        if self.error:
            raise self.error
        if name == "create":
            return Path(path).name
        allowed, flags = self.access.get(context, ("ffffffff", "0"))
        return f"{allowed} ffffffff 0 ffffffff 1 {flags}"

    def install(self) -> Result:
        return CliRunner().invoke(install, [f"--state-dir={self.layout.state}"])

    def warnings(self) -> list[str]:
        return [finding.detail for finding in unit_membership.check(NODE, self.layout, Mock())]


@pytest.fixture
def policy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Policy:
    policy = Policy(Layout.of(tmp_path))
    settings.save(policy.layout.settings, NODE)
    (tmp_path / "class/file/perms").mkdir(parents=True)
    (tmp_path / "class/file/perms/read").write_text(str(READ))
    (tmp_path / "enforce").write_text("1")
    monkeypatch.setattr(selinux, "FILESYSTEM", tmp_path)
    monkeypatch.setattr(selinux, "_query", policy.query)
    monkeypatch.setattr("shutil.which", lambda name, **_: f"/usr/bin/{name}")
    monkeypatch.setattr(preflight, "require_root", Mock())
    monkeypatch.setattr(startup, "save_pull_environment", Mock())
    monkeypatch.setattr(systemd, "install", Mock())
    monkeypatch.setattr(systemd, "is_booted", lambda: True)
    monkeypatch.setattr(systemd, "is_installed", lambda _: True)
    monkeypatch.setattr(systemd, "show", lambda *_: "service")
    return policy


@pytest.mark.parametrize("access", [("2", "0"), ("0", "1")], ids=["allowed", "permissive"])
def test_a_node_whose_programs_can_read_its_files_starts_at_boot(policy: Policy, access: tuple[str, str]) -> None:
    policy.access["containerd"] = access
    result = policy.install()
    assert (result.exit_code, "starts this node at boot" in result.output) == (0, True)
    assert policy.warnings() == []


def test_a_program_that_cannot_read_them_is_named(policy: Policy) -> None:
    policy.access["containerd"] = "fffffffd", "0"
    result = policy.install()
    assert (result.exit_code != 0, "starts this node at boot" in result.output) == (True, False)
    assert policy.warnings() == ["when skiff.service starts this node, SELinux denies its files to /usr/bin/containerd"]


def test_a_policy_that_cannot_be_asked_is_not_taken_for_consent(policy: Policy) -> None:
    policy.error = PermissionError("denied")
    expected = "SELinux could not be asked whether skiff.service can start this node: denied"
    result = policy.install()
    assert (expected in result.output, "starts this node at boot" in result.output) == (True, False)
    assert policy.warnings() == [expected]
