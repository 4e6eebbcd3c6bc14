"""Small guards that the table of upstream's security advisories in the documentation relies on."""

import io
import tarfile
import tempfile
from pathlib import Path
from unittest.mock import Mock

import msgspec
import pytest

from apimachinery import fields
from component_base.size_limits import SizeLimitExceededError
from controller_manager.horizontalpodautoscaler.views import ScalingBehavior
from cri_shim.containers import processes, rootfs
from cri_shim.containers.users import resolve_user
from cri_shim.images import image_load
from cri_shim.images.image_catalog import choose_platform
from kinds.parts.ip_validation import validate_endpoint_ip
from kubelet.containers.config_inputs import ContainerConfigError
from kubelet.containers.security import MASKED_PATHS
from kubelet.node.eviction_policy import measure_disk_usage
from kubelet.node.network import set_sysctls
from kubelet.sync.container_launcher import check_non_root
from kubelet.volumes.atomic_writer import FileProjection, write_atomically
from skiff.ctl.commands.cp import extract_tar
from skiff_pb.cri import runtime_pb2 as cri
from tests.unit.controller_manager.test_horizontalpodautoscaler import sizes
from tests.unit.kubelet.pods import make_pod


@pytest.mark.parametrize("file", ["etc-hosts", "containers/a/0"])
def test_hosts_file_and_termination_log_count_as_ephemeral_storage(tmp_path: Path, file: str) -> None:
    (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / file).write_bytes(b"x" * 100_000)
    assert measure_disk_usage(make_pod(), tmp_path, tmp_path / "logs", ()).bytes() >= 100_000


@pytest.mark.parametrize("link_type", [tarfile.SYMTYPE, tarfile.LNKTYPE])
def test_cp_creates_no_links(tmp_path: Path, link_type: bytes) -> None:
    link = tarfile.TarInfo("data/link")
    link.type = link_type
    link.linkname = "file"
    with tempfile.SpooledTemporaryFile() as packed:
        with tarfile.open(fileobj=packed, mode="w") as archive:
            archive.addfile(tarfile.TarInfo("data/file"))
            archive.addfile(link)
        packed.seek(0)
        extract_tar(packed, "data", tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["file"]


def test_updating_a_volume_deletes_nothing_through_a_link(tmp_path: Path) -> None:
    (other := tmp_path / "other").mkdir()
    (other / "file").touch()
    volume = tmp_path / "volume"
    write_atomically(volume, {"a": FileProjection(b"1")})
    (volume / "..data").unlink()
    (volume / "..data").symlink_to(other)
    write_atomically(volume, {"a": FileProjection(b"2")})
    assert (other / "file").exists()
    assert (volume / "a").read_bytes() == b"2"


@pytest.mark.parametrize("image", [cri.Image(), cri.Image(username="app")])
def test_run_as_non_root_needs_a_verifiable_user(image: cri.Image) -> None:
    pod = make_pod(securityContext={"runAsNonRoot": True})
    with pytest.raises(ContainerConfigError, match="runAsNonRoot"):
        check_non_root(pod, pod.spec.containers[0], image)


@pytest.mark.parametrize("address", ["127.0.0.1", "169.254.0.1", "::1", "fe80::1"])
def test_endpoints_cannot_be_loopback_or_link_local(address: str) -> None:
    assert list(validate_endpoint_ip(address, fields.Path("ip")))


def test_router_advertisements_stay_off_where_the_cni_plugin_disabled_them(tmp_path: Path) -> None:
    (bridge := tmp_path / "net/ipv6/conf/cbr0").mkdir(parents=True)
    (bridge / "accept_ra").write_text("0")
    set_sysctls(["fd00::/64"], tmp_path)
    assert (bridge / "accept_ra").read_text() == "0"


async def test_exec_sync_output_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(processes, "MAX_EXEC_OUTPUT_BYTES", 10)
    output = processes.OutputBuffer()
    for _ in range(3):
        await output.write(b"1234567")
    assert output.data == b"1234567123"


def test_account_files_of_an_image_are_read_up_to_a_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rootfs, "MAX_FILE_BYTES", 10)
    (tmp_path / "group").write_text("x" * 20)
    assert rootfs.read_rootfs_file([str(tmp_path)], "/group") == "x" * 10


def test_the_primary_group_is_also_a_supplementary_group() -> None:
    user = resolve_user(cri.LinuxContainerSecurityContext(), "1000:2000", None, None)
    assert user == type(user)(1000, 2000, (2000,))


def test_power_readings_are_masked() -> None:
    assert "/sys/devices/virtual/powercap" in MASKED_PATHS


def test_an_hpa_with_half_a_behavior_is_handled() -> None:
    behavior = msgspec.convert({"scaleUp": {"policies": [{"value": 1, "periodSeconds": 1}]}}, ScalingBehavior)
    assert sizes([5, 1], behavior) == [2, 2]


def test_a_document_cannot_be_both_manifest_and_index() -> None:
    with pytest.raises(ValueError, match="both a manifest and an index"):
        choose_platform({"manifests": [{}], "layers": []}, "amd64")


def test_documents_in_an_image_archive_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(image_load, "MAX_DOCUMENT_BYTES", 10)
    with pytest.raises(SizeLimitExceededError):
        image_load.read_document(Mock(open=lambda _: io.BytesIO(b" " * 11)), "index.json")
