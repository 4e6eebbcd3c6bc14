"""Claims on a node: who owns their files, and that no link in a volume leads to the host's files."""

from __future__ import annotations

import os
import stat
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import httpx
import pytest
from msgspec import structs

from kubelet.config_object_cache import ConfigObjectCache
from kubelet.containers.config_inputs import NodeProperties
from kubelet.pod import HostPath, Pod, ServiceAccountTokenProjection
from kubelet.server.summary import volume_stats
from kubelet.volumes.atomic_writer import FileProjection, write_atomically
from kubelet.volumes.csi.mounting import CsiMounter
from kubelet.volumes.csi.registry import CsiNodeInfoManager, PluginManager
from kubelet.volumes.ownership import apply_fs_group
from kubelet.volumes.persistent_volumes import check_host_path
from kubelet.volumes.projected_credentials import DAY, RETRY, ProjectedCredentials, TokenManager
from kubelet.volumes.projected_files import VolumeError
from kubelet.volumes.usage import VolumeStatsCollector
from kubelet.volumes.volume_manager import Mounter, VolumeManager
from tests.support.manual_clock import ManualClock
from tests.unit.kubelet.csi_harness import Recorded
from tests.unit.kubelet.fake_api import FakeApi, RecordedEvents
from tests.unit.kubelet.pods import make_pod

ELSEWHERE = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["elsewhere"]}


class Unmounted:
    """Nothing is mounted in these tests: a symlink stands for a bind mount."""

    def __init__(self) -> None:
        self.pages: list[int] = []
        self.sizes: list[int | None] = []

    def mount_tmpfs(self, target: str, size: int | None = None) -> None:
        self.sizes.append(size)
        Path(target).chmod(0o1777)  # as the kernel's are

    def mount_hugetlbfs(self, target: str, page_size: int, size: int | None = None) -> None:
        self.pages.append(page_size)

    def bind(self, source: str, target: str, bidirectional: bool = False) -> None:
        os.rmdir(target)
        os.symlink(source, target)

    def unmount(self, target: str) -> None: ...
    def mount_points(self, below: Path) -> list[str]:
        return [str(below)] if below.is_symlink() else []


@pytest.fixture
def key(tmp_path: Path) -> Path:
    """A file that only its owner may read, in a directory of the volume `data`."""
    directory = tmp_path / "data" / "below"
    directory.mkdir(parents=True)
    file = directory / "key"
    file.write_text("secret")
    protect(file)
    return file


def volumes(
    tmp_path: Path, data: Path, kind: str = "local", mounter: Mounter | None = None, **spec: Any
) -> VolumeManager:
    api, clock = FakeApi(), ManualClock()
    claim = {"metadata": {"name": "c"}, "spec": {"volumeName": "v"}, "status": {"phase": "Bound"}}
    spec = {kind: {"path": str(data)}, "claimRef": {"uid": "uid-c"}, **spec}
    api.put("/api/v1/namespaces/default/persistentvolumeclaims/c", claim)
    api.put("/api/v1/persistentvolumes/v", {"metadata": {"name": "v"}, "spec": spec})
    objects = ConfigObjectCache(api, clock, lambda uid: None)
    facts = NodeProperties("n", ("192.0.2.1",))
    grants = ProjectedCredentials(api, clock, "n", RecordedEvents(), lambda uid: None)
    root, mounter = tmp_path / "root", mounter or Unmounted()
    csi = CsiMounter(
        root,
        "n",
        api,
        PluginManager(root, CsiNodeInfoManager(api, "n"), clock, lambda: None),
        mounter,
        clock,
        lambda: None,
    )
    return VolumeManager(root, api, objects, grants, lambda: facts, mounter, csi)


def pod(extra: dict[str, dict[str, Any]] | None = None, **security: Any) -> Pod:
    group = {"fsGroup": os.getgid(), **security}
    source = {"name": "data", "persistentVolumeClaim": {"claimName": "c"}}
    return make_pod("a", extra=extra, securityContext=group, volumes=[source])


async def test_token_is_kept_when_refresh_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(path: str, body: object) -> None:
        raise httpx.ConnectError("connection refused")

    api, clock, source = FakeApi(), ManualClock(), ServiceAccountTokenProjection(path="token")
    tokens = TokenManager(api, clock)
    assert await tokens.get(pod(), source) == "a-token"
    monkeypatch.setattr(api, "create", refuse)
    clock.advance(2 * DAY)
    assert await tokens.get(pod(), source) == "a-token"
    assert tokens.renew_at(pod().uid) == clock.now() + RETRY, "not again and again"
    with pytest.raises(httpx.ConnectError):
        await TokenManager(api, clock).get(pod(), source)


async def test_a_token_from_before_the_clock_was_set_back_is_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    """The apiserver rejects it until the clock has come to its time again."""
    api, clock, source = FakeApi(), ManualClock(DAY), ServiceAccountTokenProjection(path="token")
    tokens = TokenManager(api, clock)
    await tokens.get(pod(), source)
    requested: list[str] = []

    async def renew(path: str, body: object) -> dict[str, Any]:
        requested.append(path)
        return {"status": {"token": "new", "expirationTimestamp": "2099-01-01T00:00:00Z"}}

    monkeypatch.setattr(api, "create", renew)
    clock.set(0.0)
    assert [await tokens.get(pod(), source) for _ in range(2)] == ["new", "new"]
    assert len(requested) == 1


def protect(file: Path) -> None:
    file.chmod(0o600)


def mode(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


async def test_fs_group_is_applied_only_at_pod_start(tmp_path: Path, key: Path) -> None:
    data = key.parents[1]
    created = volumes(tmp_path, data)
    await created.set_up(pod(), ())
    assert (mode(key), mode(data) & 0o2770) == (0o660, 0o2770)
    protect(key)
    await created.set_up(pod(), ())  # as when a token is renewed
    assert mode(key) == 0o600
    (created.pod_dir(pod().uid) / "containers").mkdir(parents=True)
    await volumes(tmp_path, data).set_up(pod(), ())  # left by a kubelet before its restart
    assert mode(key) == 0o600


@pytest.mark.parametrize(
    ("wanted", "limit", "size"),
    [
        (None, None, 1 << 30),
        ("0", None, 1 << 30),
        ("1Mi", "2Mi", 1 << 20),
        ("8Mi", "2Mi", 2 << 20),
        ("8Gi", None, 1 << 30),
    ],
)
async def test_memory_volume_is_capped_by_pod_limit(
    tmp_path: Path, wanted: str | None, limit: str | None, size: int
) -> None:
    mounter = Unmounted()
    source = {"medium": "Memory", **({"sizeLimit": wanted} if wanted else {})}
    more = {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    limits = {"resources": {"limits": {"memory": limit}}} if limit else {}
    created = make_pod("a", extra={"a": {**more, **limits}}, volumes=[{"name": "v", "emptyDir": source}])
    await volumes(tmp_path, tmp_path, mounter=mounter).set_up(created, ())
    assert mounter.sizes == [size]


async def test_a_volume_that_no_container_uses_is_not_prepared(tmp_path: Path, key: Path) -> None:
    created = volumes(tmp_path, key.parents[1])
    missing = {"name": "missing", "configMap": {"name": "missing"}}
    sources = [{"name": "data", "persistentVolumeClaim": {"claimName": "c"}}, missing]
    owner = make_pod("a", extra={"a": {"volumeMounts": None}}, volumes=sources)
    await created.set_up(owner, ())
    assert created.volume_paths(owner.uid) == {}
    curious = make_pod("a", extra={"a": {"volumeMounts": [{"name": "data", "mountPath": "/d"}]}}, volumes=sources)
    await created.set_up(curious, ())
    assert created.volume_paths(owner.uid) == {
        "data": f"{created.pod_dir(owner.uid)}/volumes/kubernetes.io~local-volume/v"
    }


async def test_nested_mount_points_are_created(tmp_path: Path) -> None:
    item = {"path": "name", "fieldRef": {"fieldPath": "metadata.name"}}
    sources = [{"name": "files", "downwardAPI": {"items": [item]}}, {"name": "more", "emptyDir": {}}]
    places = ("/etc/x/a/b", "/etc/x/name", "/etc/xy", "/etc/x/../../../outside", "etc/x/c/")
    expected = [{"name": "files", "mountPath": "/etc/x/"}, *({"name": "more", "mountPath": place} for place in places)]
    owner = make_pod("a", extra={"a": {"volumeMounts": expected}}, volumes=sources)
    created = volumes(tmp_path, tmp_path)
    for _ in range(2):  # as when a file changes
        await created.set_up(owner, ())
        directory = Path(created.volume_paths(owner.uid)["files"])
        assert {name for name in os.listdir(directory) if not name.startswith("..")} == {"a", "c", "name"}
        assert (directory / "a/b").is_dir()
        assert (directory / "name").read_text() == "web"


def test_files_appear_once_outside_internal_directories(tmp_path: Path) -> None:
    write_atomically(tmp_path, {"shop.py": FileProjection(b"")})
    assert {path.name for path in tmp_path.iterdir()} - {path.name for path in tmp_path.glob("..2*_*_*_*_*_*.*")} == {
        "..data",
        "shop.py",
    }


def test_a_path_may_begin_with_the_volume_itself(tmp_path: Path) -> None:
    for is_new in (True, False):
        assert write_atomically(tmp_path, {"./shop.yaml": FileProjection(b"open")}) is is_new
        assert (tmp_path / "shop.yaml").read_bytes() == b"open"


def test_inner_directories_have_the_same_mode_under_any_umask(tmp_path: Path) -> None:
    umask = os.umask(0o077)
    try:
        write_atomically(tmp_path, dict.fromkeys(("a/b/c", "a/b/d", "a/e"), FileProjection(b"x")), fs_group=os.getgid())
    finally:
        os.umask(umask)
    assert [(tmp_path / name).stat().st_mode & 0o777 for name in ("a", "a/b", "a/b/d")] == [0o755, 0o755, 0o644]
    with pytest.raises(NotADirectoryError):
        write_atomically(tmp_path, dict.fromkeys(("a", "a/b"), FileProjection(b"y")))
    assert (tmp_path / "a/e").read_bytes() == b"x"


def test_update_preserves_nested_mount(tmp_path: Path) -> None:
    write_atomically(tmp_path, {"a": FileProjection(b"old")})
    (tmp_path / "b").mkdir()
    write_atomically(tmp_path, {"a": FileProjection(b"new"), "b": FileProjection(b"new")})
    assert (tmp_path / "a").read_text() == "new"
    assert not (tmp_path / "b").is_symlink()


async def test_failed_volume_does_not_block_other_refreshes(tmp_path: Path, key: Path) -> None:
    def version(label: str, *expected: str) -> Pod:
        field = {"path": "label", "fieldRef": {"fieldPath": "metadata.labels['is']"}}
        sources: list[dict[str, Any]] = [{"name": "about", "downwardAPI": {"items": [field]}}]
        sources += [{"name": "map", "configMap": {"name": "missing"}}]
        sources += [{"name": "data", "persistentVolumeClaim": {"claimName": "missing"}}]
        about, *others = [{"name": name, "mountPath": f"/{name}"} for name in ("about", *expected)]
        debugger = [{"name": "debugger", "volumeMounts": others}]
        created = make_pod("a", extra={"a": {"volumeMounts": [about]}}, volumes=sources, ephemeralContainers=debugger)
        return structs.replace(created, metadata=structs.replace(created.metadata, labels={"is": label}))

    created = volumes(tmp_path, key.parents[1])
    await created.set_up(version("first"), ())
    (path,) = created.volume_paths(pod().uid).values()
    for expected in ("map", "data"):
        with pytest.raises(VolumeError, match="not found"):
            await created.set_up(version(expected, expected), ())
        assert (Path(path) / "label").read_text() == expected
        assert created.volume_paths(pod().uid) == {"about": path}


async def test_pods_may_terminate_during_volume_setup(tmp_path: Path, key: Path) -> None:
    created = volumes(tmp_path, key.parents[1])

    class Paths(dict[str, str]):
        def values(self) -> Any:
            created._paths.pop("uid-3", None)  # at any time, since volumes are prepared by other threads
            return super().values()

    created._paths.update({"uid-2": Paths(), "uid-3": {}})
    await created.set_up(pod(), ())
    assert created.volume_paths(pod().uid)


async def test_fs_group_on_root_mismatch(tmp_path: Path, key: Path) -> None:
    data = key.parents[1]
    data.chmod(0o2770)
    await volumes(tmp_path, data).set_up(pod(fsGroupChangePolicy="OnRootMismatch"), ())
    assert mode(key) == 0o600
    data.chmod(0o755)
    await volumes(tmp_path, data).set_up(pod(fsGroupChangePolicy="OnRootMismatch"), ())
    assert mode(key) == 0o660


def test_a_changed_fs_group_is_a_root_mismatch(key: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    data = key.parents[1]
    data.chmod(0o2770)
    group = data.stat().st_gid + 1
    assigned: dict[Path, int] = {}
    # Only root can assign an arbitrary group.
    monkeypatch.setattr(os, "chown", lambda path, uid, gid, **_: assigned.update({Path(path).resolve(): gid}))
    apply_fs_group(data, group, only_if_root_differs=True)
    assert assigned.get(key.resolve()) == group


def test_fs_group_changes_only_the_files_that_lack_it(key: Path) -> None:
    data = key.parents[1]
    (data / "shortcut").symlink_to(key)
    (data / "photo").touch()
    apply_fs_group(data, os.getgid())
    key.chmod(0o600)
    before = {path: path.lstat().st_ctime_ns for path in (data, *data.rglob("*"))}
    while key.stat().st_ctime_ns <= max(before.values()):  # until the kernel's next tick
        key.touch()
    apply_fs_group(data, os.getgid())
    assert [path for path, ctime in before.items() if path.lstat().st_ctime_ns != ctime] == [key]
    assert mode(key) == 0o660


async def test_volumes_are_measured_except_the_hosts_own(tmp_path: Path, key: Path) -> None:
    created = volumes(tmp_path, key.parents[1])
    scratch = {"name": "scratch", "emptyDir": {}}
    owner = make_pod("a", volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "c"}}, scratch])
    await created.set_up(owner, ())
    (Path(created.volume_paths(owner.uid)["scratch"]) / "file").write_bytes(bytes(100_000))
    found = await VolumeStatsCollector(created, created._csi, ManualClock()).collect([owner])
    disk = os.statvfs(tmp_path)
    assert {use.capacity for use in found.values()} == {disk.f_blocks * disk.f_frsize}
    assert 100_000 <= found[owner.uid, "scratch"].used < 200_000
    assert found[owner.uid, "scratch"].inodes_used == 2
    ours, theirs = volume_stats(owner, found)
    assert (ours["pvcRef"], "pvcRef" in theirs) == ({"name": "c", "namespace": "default"}, False)
    assert [*await VolumeStatsCollector(created, created._csi, ManualClock()).collect([owner], claims_only=True)] == [
        (owner.uid, "data")
    ]
    created = volumes(tmp_path, key.parents[1], "hostPath")
    await created.set_up(pod(), ())
    assert await VolumeStatsCollector(created, created._csi, ManualClock()).collect([pod()]) == {}


async def test_memory_empty_dir_stays_sticky_after_reboot(tmp_path: Path, key: Path) -> None:
    created, memory = volumes(tmp_path, key), {"name": "fast", "emptyDir": {"medium": "Memory"}}
    owner = make_pod("a", securityContext={"fsGroup": os.getgid()}, volumes=[memory])
    for _ in range(2):  # a reboot unmounts it
        await created.set_up(owner, ())
        assert mode(Path(created.volume_paths(owner.uid)["fast"])) == 0o3777


async def test_interrupted_directory_setup_becomes_world_writable(tmp_path: Path) -> None:
    created, owner = volumes(tmp_path, tmp_path), make_pod("a", volumes=[{"name": "own", "emptyDir": {}}])
    directory = created.pod_dir(owner.uid) / "volumes/kubernetes.io~empty-dir/own"
    directory.mkdir(mode=0o750, parents=True)
    await created.set_up(owner, ())
    assert mode(directory) == 0o777


async def test_storage_that_keeps_its_owners_can_be_used(
    tmp_path: Path, key: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As that of an NFS server which trusts no root."""

    def refuse(*_: Any, **more: Any) -> None:
        raise PermissionError(1, "Operation not permitted")

    monkeypatch.setattr(os, "chown", refuse)
    created = volumes(tmp_path, key.parents[1])
    await created.set_up(pod(), ())
    assert created.volume_paths(pod().uid)


@pytest.mark.parametrize(("kind", "fits"), [("", True), ("File", True), ("Directory", False)])
async def test_a_file_of_the_host_can_be_a_persistent_volume(tmp_path: Path, key: Path, kind: str, fits: bool) -> None:
    created = volumes(tmp_path, key, hostPath={"path": str(key), "type": kind}, local=None)
    with nullcontext() if fits else pytest.raises(VolumeError, match="is not a directory"):
        await created.set_up(pod(), ())


async def test_host_path_or_create_types(tmp_path: Path) -> None:
    kinds = {"new/folder": "DirectoryOrCreate", "file": "FileOrCreate"}
    listed = [{"name": f"v{len(at)}", "hostPath": {"path": str(tmp_path / at), "type": kinds[at]}} for at in kinds]
    await volumes(tmp_path, tmp_path).set_up(make_pod("a", volumes=listed), ())
    assert (tmp_path / "new/folder").is_dir()
    assert (tmp_path / "file").is_file()


def test_host_paths_share_new_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    looks = iter([False, True])  # another thread makes it after the first look
    monkeypatch.setattr(Path, "exists", lambda _: next(looks, True))
    check_host_path(HostPath(path=str(tmp_path), type="DirectoryOrCreate"))


async def test_fs_group_skips_host_path(tmp_path: Path, key: Path) -> None:
    await volumes(tmp_path, key.parents[1], "hostPath").set_up(pod(), ())
    assert mode(key) == 0o600


async def test_a_claim_that_may_only_be_read_stays_as_it_is(tmp_path: Path, key: Path) -> None:
    source = {"name": "data", "persistentVolumeClaim": {"claimName": "c", "readOnly": True}}
    reader = make_pod("a", securityContext={"fsGroup": os.getgid()}, volumes=[source])
    await volumes(tmp_path, key.parents[1]).set_up(reader, ())
    assert mode(key) == 0o600


async def test_files_that_another_pod_works_with_stay_as_they_are(tmp_path: Path, key: Path) -> None:
    created = volumes(tmp_path, key.parents[1])
    await created.set_up(pod(), ())
    protect(key)
    other = structs.replace(pod(), metadata=structs.replace(pod().metadata, uid="uid-2"))
    await created.set_up(other, ())
    assert mode(key) == 0o600


@pytest.mark.parametrize(
    ("spec", "complaint"),
    [
        ({"claimRef": {"uid": "another"}}, "does not point to claim.UID uid-c"),
        ({"volumeMode": "Block"}, "has volumeMode Block, but is specified in volumeMounts"),
        (
            {"nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [ELSEWHERE]}]}}},
            "no matching NodeSelectorTerms",
        ),
    ],
)
async def test_a_claim_gives_no_volume_that_is_not_its_own(
    tmp_path: Path, key: Path, spec: dict[str, Any], complaint: str
) -> None:
    mounted = {"a": {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}}
    with pytest.raises(VolumeError, match=complaint):
        await volumes(tmp_path, key.parents[1], **spec).set_up(pod(extra=mounted), ())


async def test_ephemeral_pvc_of_other_pod_is_rejected(tmp_path: Path, key: Path) -> None:
    created = volumes(tmp_path, key.parents[1])
    api = created._api
    assert isinstance(api, FakeApi)
    claim = api.objects["/api/v1/namespaces/default/persistentvolumeclaims/c"]
    owned = {"name": "web-data", "uid": "uid-c", "ownerReferences": [{"uid": "another", "controller": True}]}
    api.put("/api/v1/namespaces/default/persistentvolumeclaims/web-data", {**claim, "metadata": owned})
    wants = make_pod("a", volumes=[{"name": "data", "ephemeral": {}}])
    with pytest.raises(VolumeError, match="pod is not owner"):
        await created.set_up(wants, ())
    owned["ownerReferences"] = [{"uid": wants.uid, "controller": True}]
    api.put("/api/v1/namespaces/default/persistentvolumeclaims/web-data", {**claim, "metadata": owned})
    await created.set_up(wants, ())


@pytest.mark.parametrize(
    ("medium", "requested", "page"),
    [
        ("HugePages", ["2Mi"], 2 << 20),
        ("HugePages-1Gi", ["2Mi", "1Gi"], 1 << 30),
        ("HugePages", ["2Mi", "1Gi"], 0),
        ("HugePages", [], 0),
    ],
)
async def test_a_volume_of_huge_pages(tmp_path: Path, medium: str, requested: list[str], page: int) -> None:
    created, requests = volumes(tmp_path, tmp_path), {f"hugepages-{size}": "1Gi" for size in requested}
    source = {"name": "pages", "emptyDir": {"medium": medium}}
    wants = make_pod("a", extra={"a": {"resources": {"requests": requests}}}, volumes=[source])
    with nullcontext() if page else pytest.raises(VolumeError, match=r"huge ?page"):
        await created.set_up(wants, ())
    assert isinstance(created._mounter, Unmounted)
    assert created._mounter.pages == ([page] if page else [])


async def test_fs_group_does_not_follow_symlinks(tmp_path: Path, key: Path) -> None:
    volume = tmp_path / "volume"
    volume.mkdir()
    (volume / "file").symlink_to(key)
    (volume / "folder").symlink_to(key.parent)
    await volumes(tmp_path, volume).set_up(pod(), ())
    assert (mode(key), mode(key.parent) & 0o2000) == (0o600, 0)


@pytest.mark.parametrize("lost", ["file-of-the-host", "claim-after-a-restart"])
async def test_lost_volume_does_not_block_other_refreshes(tmp_path: Path, key: Path, lost: str) -> None:
    """The volume with a pod's token is its last one."""
    field = {"path": "label", "fieldRef": {"fieldPath": "metadata.labels['is']"}}
    sources: list[dict[str, Any]] = [{"name": "host", "hostPath": {"path": str(key), "type": "File"}}]
    sources += [{"name": "data", "persistentVolumeClaim": {"claimName": "c"}}]
    first = make_pod("a", volumes=[*sources, {"name": "about", "downwardAPI": {"items": [field]}}])
    created = volumes(tmp_path, key.parents[1])
    await created.set_up(first, ())
    directory = created.volume_paths(first.uid)["about"]
    if lost == "file-of-the-host":
        os.unlink(key)
    else:
        os.unlink(created.volume_paths(first.uid)["data"])  # its mount is gone, too
        created = volumes(tmp_path, tmp_path / "absent")
    # A hostPath is checked again only when a container starts.
    with nullcontext() if lost == "file-of-the-host" else pytest.raises(VolumeError):
        await created.set_up(structs.replace(first, metadata=structs.replace(first.metadata, labels={"is": "new"})), ())
    assert (Path(directory) / "label").read_text() == "new"
    assert bool(created.volume_paths(first.uid)) == (lost == "file-of-the-host"), (
        "containers start only with all volumes"
    )


async def test_sub_paths_are_unmounted_before_a_driver_takes_its_volume_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise the driver disconnects a disk whose file system is still mounted."""
    mounter = Recorded()
    created = volumes(tmp_path, tmp_path)
    monkeypatch.setattr(created, "_mounter", mounter)
    own = str(created.pod_dir("uid-1") / "volumes/kubernetes.io~csi/v/mount")
    mounter.bind("disk", own)
    mounter.bind(own, str(created.pod_dir("uid-1") / "volume-subpaths/data/a/0"))
    mounted: list[str] = []

    async def take_back(uid: str) -> None:
        mounted.extend(mounter.points)

    monkeypatch.setattr(created._csi, "unmount_pod_volumes", take_back)
    await created.tear_down("uid-1")
    assert mounted == [own]


@pytest.mark.parametrize(("security", "expected"), [({}, 0o777), ({"fsGroup": os.getgid()}, 0o2777)])
def test_config_map_directory_has_upstreams_mode(tmp_path: Path, security: dict[str, int], expected: int) -> None:
    owner = make_pod("a", volumes=[{"name": "settings", "configMap": {"name": "c"}}], securityContext=security)
    assert owner.spec.volumes
    assert mode(Path(volumes(tmp_path, tmp_path)._prepare_volume(owner, owner.spec.volumes[0]))) == expected


@pytest.mark.parametrize("kept", [(), ("a",), ("a", "b")])
def test_a_key_that_is_only_removed_leaves_the_volume(tmp_path: Path, kept: tuple[str, ...]) -> None:
    payload = {name: FileProjection(b"text") for name in ("a", "b", "nested/c")}
    write_atomically(tmp_path, payload)
    assert write_atomically(tmp_path, {name: payload[name] for name in kept})
    assert sorted(path.name for path in tmp_path.iterdir() if not path.name.startswith("..")) == list(kept)
