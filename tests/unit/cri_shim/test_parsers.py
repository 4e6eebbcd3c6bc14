"""The pure parts: log lines, names, users, networks, cgroup files, signals, views."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import time
import tomllib
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from component_base.rpc import RpcError
from cri_shim import views
from cri_shim.cgroups import CgroupReader, expand_systemd_slice
from cri_shim.cni import CniAttachment, CniError, load_network_list, parse_network_list, plugin_input, pod_ips
from cri_shim.containerd_config import containerd_config
from cri_shim.containers.oci_spec_inputs import image_volumes
from cri_shim.containers.rootfs import copy_directory, layer_directories, read_rootfs_file
from cri_shim.containers.users import resolve_user
from cri_shim.image_service import ImageService, to_cri_image
from cri_shim.images.builtin_images import pause_binary
from cri_shim.images.dockerfile_build import registries_conf
from cri_shim.images.image_build import LayerFileEntry as File
from cri_shim.images.image_build import build_image, layer_tar, oci_archive, sha256_digest
from cri_shim.images.image_catalog import ImageInfo, choose_platform
from cri_shim.images.image_refs import parse_reference
from cri_shim.images.registry_hosts import RegistryHosts
from cri_shim.images.registry_types import RegistryError
from cri_shim.oci.oci_resources import HostFeatures
from cri_shim.records import ContainerRecord, ContainerRecordFiles, SandboxRecord
from cri_shim.sandboxes.sandbox_files import render_resolv_conf
from cri_shim.sandboxes.sandboxes import bandwidth_limits, cni_attachment
from cri_shim.stats import parse_proc_net_dev
from cri_shim.stdio.log_file import (
    MAX_LINE,
    LogFramer,
    for_terminal,
    format_rfc3339_nano,
    parse_entries,
    unlogged_output,
)
from skiff_pb.containerd import containerd_pb2 as pb
from skiff_pb.cri import runtime_pb2 as cri

NOW = 1_767_323_045_000_000_042


def test_timestamps_have_nine_digits() -> None:
    assert format_rfc3339_nano(NOW) == b"2026-01-02T03:04:05.000000042Z"
    assert format_rfc3339_nano(951_782_400 * 10**9) == b"2000-02-29T00:00:00.000000000Z"


@pytest.mark.parametrize("keep_cr", [False, True])
def test_crlf_ends_a_line_and_a_restart_resumes_after_it(keep_cr: bool) -> None:
    output = b"a\r\nb\rc\r\r\n\r\nd\n"
    for split in range(len(output)):
        framer = LogFramer("stdout", keep_cr)
        lines = framer.feed(output[:split], NOW)
        assert unlogged_output(output, lines, "stdout") == framer.pending + output[split:]
        logged = b"".join(text for _, text in parse_entries(lines + framer.feed(output[split:], NOW)))
        assert logged == (output if keep_cr else b"a\nb\rc\r\n\nd\n")
    assert for_terminal(b"a\nb\r\n") == b"a\r\nb\r\n"


def test_lines_are_framed_and_cut() -> None:
    framer = LogFramer("stdout")
    assert framer.feed(b"one\ntw", NOW) == format_rfc3339_nano(NOW) + b" stdout F one\n"
    assert framer.feed(b"o\n", NOW) == format_rfc3339_nano(NOW) + b" stdout F two\n"
    long = framer.feed(b"x" * (MAX_LINE + 1) + b"\n", NOW).splitlines()
    assert [line.split(b" ")[2] for line in long] == [b"P", b"F"]
    assert framer.flush(NOW) == b""
    assert framer.feed(b"rest", NOW) == b""
    assert framer.flush(NOW) == format_rfc3339_nano(NOW) + b" stdout P rest\n"


@pytest.mark.parametrize(
    ("text", "full"),
    [
        ("busybox", "docker.io/library/busybox:latest"),
        ("team/app:1", "docker.io/team/app:1"),
        ("registry.k8s.io/pause:3.9", "registry.k8s.io/pause:3.9"),
        ("localhost/x", "localhost/x:latest"),
        ("127.0.0.1:5000/a/b:c", "127.0.0.1:5000/a/b:c"),
        ("x@sha256:" + "a" * 64, "docker.io/library/x@sha256:" + "a" * 64),
    ],
)
def test_references_in_full(text: str, full: str) -> None:
    assert str(parse_reference(text)) == full


@pytest.mark.parametrize("text", ["", "UPPER", "a:b:c/d", "x@sha256:short", "a//b", "x:", ":1"])
def test_invalid_image_references(text: str) -> None:
    with pytest.raises(ValueError, match="not a valid image reference"):
        parse_reference(text)


PASSWD = "root:x:0:0::/:/bin/sh\nwww:x:82:83::/:/bin/false\n"
GROUP = "root:x:0:\nwww:x:83:\nstaff:x:50:www\n"


def test_users_come_from_the_pod_or_the_image() -> None:
    context = cri.LinuxContainerSecurityContext()
    user = resolve_user(context, "www", PASSWD, GROUP)
    assert (user.uid, user.gid, user.groups) == (82, 83, (83, 50))
    assert resolve_user(context, "7:staff", PASSWD, GROUP).gid == 50
    context.run_as_user.value = 0
    assert resolve_user(context, "www", PASSWD, GROUP).uid == 0
    context.run_as_group.value = 9
    context.supplemental_groups.append(5)
    user = resolve_user(context, "www", PASSWD, GROUP)
    assert (user.gid, user.groups) == (9, (9, 5))


def test_strict_groups_leave_out_the_images() -> None:
    context = cri.LinuxContainerSecurityContext(supplemental_groups_policy=cri.Strict, run_as_username="www")
    assert resolve_user(context, "", PASSWD, GROUP).groups == (83,)


def test_a_number_is_an_id_and_never_a_name() -> None:
    """An image may name root's account `1000`."""
    passwd, group = "1000:x:0:0::/:/bin/sh\nme:x:7:7::/:/bin/sh\n", "1000:x:0:\n2000:x:0:1000\n"
    context = cri.LinuxContainerSecurityContext(supplemental_groups=[2000])
    for image_user in ("1000:1000", "7:1000"):
        user = resolve_user(context, image_user, passwd, group)
        assert (user.uid, user.gid, user.groups) == (int(image_user[:-5]), 1000, (1000, 2000))
    context.run_as_user.value = 1000
    user = resolve_user(context, "", passwd, group)
    assert (user.uid, user.gid, user.groups) == (1000, 0, (0, 2000))


@pytest.mark.parametrize("user", [str(2**32), "9" * 5000, "\N{ARABIC-INDIC DIGIT ZERO}", "\N{SUPERSCRIPT ONE}"])
def test_non_numeric_id_is_a_name(user: str) -> None:
    """Also for the kubelet, which does not know who that is and rejects it under `runAsNonRoot`."""
    seen = to_cri_image(ImageInfo("sha256:1", {"config": {"User": user}}, "", 0))
    assert (seen.HasField("uid"), seen.username) == (False, user)
    with pytest.raises(ValueError, match="not in the image's /etc/passwd"):
        resolve_user(cri.LinuxContainerSecurityContext(), user, PASSWD, GROUP)


async def test_malformed_images_are_listed_so_that_they_can_be_collected() -> None:
    odd = [ImageInfo("odd", {"config": ["User"]}, "", 0), ImageInfo("huge", {}, "", 2**70)]
    odd.append(ImageInfo("surrogate", {"config": {"User": "\ud800"}}, "", -1))

    async def listed() -> list[ImageInfo]:
        return [*odd, ImageInfo("good", {}, "", 1)]

    images = cast(Any, SimpleNamespace(images=SimpleNamespace(list=listed), image_root="", load_command=""))
    response = await ImageService(images).list_images(cri.ListImagesRequest(), cast(Any, None))
    assert [image.id for image in response.images] == ["odd", "huge", "surrogate", "good"]


def test_unknown_user_is_rejected() -> None:
    with pytest.raises(ValueError, match="not in the image's /etc/passwd"):
        resolve_user(cri.LinuxContainerSecurityContext(), "nobody-here", PASSWD, GROUP)


def test_group_without_user_is_rejected() -> None:
    context = cri.LinuxContainerSecurityContext()
    context.run_as_group.value = 0
    with pytest.raises(ValueError, match="run_as_group is given without run_as_user"):
        resolve_user(context, "www", PASSWD, GROUP)


def test_files_are_found_through_layers_links_and_deletions(tmp_path: Path) -> None:
    low, high = tmp_path / "low", tmp_path / "high"
    for layer in (low, high):
        (layer / "etc").mkdir(parents=True)
    (low / "etc" / "passwd").write_text("low")
    (low / "etc" / "group").write_text("group")
    (high / "real").write_text("linked")
    os.symlink("../real", high / "etc" / "link")
    os.symlink("/etc/group", high / "etc" / "absolute")
    os.symlink("../../../../../etc/hostname", high / "etc" / "outside")
    mount = pb.Mount(type="overlay", options=[f"lowerdir={low}", f"upperdir={high}", "workdir=/w"])
    layers = layer_directories([mount])
    assert read_rootfs_file(layers, "/etc/passwd") == "low"
    assert read_rootfs_file(layers, "/etc/link") == "linked"
    assert read_rootfs_file(layers, "/etc/absolute") == "group"
    assert read_rootfs_file(layers, "/etc/outside") is None
    assert read_rootfs_file(layers, "/etc") is None


def test_links_in_lower_layers_do_not_lead_out(tmp_path: Path) -> None:
    low, high, host = tmp_path / "low", tmp_path / "high", tmp_path / "host"
    write_tree(host, {"passwd": "the host's"})
    low.mkdir()
    os.symlink(host, low / "etc")
    (high / "etc").mkdir(parents=True)
    assert read_rootfs_file([str(high), str(low)], "/etc/passwd") is None
    assert read_rootfs_file([str(low)], "/etc/passwd") is None


BRIDGE = {
    "cniVersion": "0.4.0",
    "name": "n",
    "plugins": [{"type": "bridge"}, {"type": "portmap", "capabilities": {"portMappings": True}}],
}


def test_network_lists_are_read_and_checked(tmp_path: Path) -> None:
    with pytest.raises(CniError, match="cni plugin not initialized"):
        load_network_list(str(tmp_path))
    (tmp_path / "20.conflist").write_text("{}")
    (tmp_path / "10.conflist").write_text(json.dumps(BRIDGE))
    network = load_network_list(str(tmp_path))
    assert [plugin["type"] for plugin in network.plugins] == ["bridge", "portmap"]
    assert parse_network_list(network.to_json(), "x") == network
    assert parse_network_list(json.dumps({**BRIDGE, "cniVersion": ""}), "x").cniVersion == "0.3.1"
    for broken in ("[]", '{"name": "x", "plugins": [{"type": "../evil"}]}', '{"name":"x","plugins":[]}', "no"):
        with pytest.raises(CniError):
            parse_network_list(broken, "x")


def test_cni_plugins_get_supported_capabilities() -> None:
    config = cri.PodSandboxConfig()
    config.metadata.name, config.metadata.namespace = "p", "ns"
    config.port_mappings.add(host_port=80, container_port=8080, protocol=cri.UDP)
    config.port_mappings.add(container_port=9)
    attachment = cni_attachment(SandboxRecord(id="s1", config=b"", netns="/n"), config)
    assert attachment.args["K8S_POD_NAME"] == "p"
    network = parse_network_list(json.dumps(BRIDGE), "x")
    plain, mapped = (plugin_input(network, plugin, attachment, {"ips": []}) for plugin in network.plugins)
    assert "runtimeConfig" not in plain
    mapping = {"hostPort": 80, "containerPort": 8080, "protocol": "udp", "hostIP": ""}
    assert mapped["runtimeConfig"] == {"portMappings": [mapping]}
    assert mapped["prevResult"] == {"ips": [], "cniVersion": network.cniVersion}
    assert isinstance(attachment, CniAttachment)


def test_bandwidth_is_read_from_annotations() -> None:
    limits = bandwidth_limits({"kubernetes.io/ingress-bandwidth": "10M", "kubernetes.io/egress-bandwidth": "fast"})
    assert limits == {"ingressRate": 10_000_000, "ingressBurst": 10_000_000}
    assert bandwidth_limits({"kubernetes.io/egress-bandwidth": "1Gi"})["egressRate"] == 2**30
    for unreasonable in ("10", "-10M", "2P", "9" * 400):  # upstream's bounds
        assert bandwidth_limits({"kubernetes.io/egress-bandwidth": unreasonable}) == {}


def test_only_addresses_inside_the_pod_are_its_own() -> None:
    interfaces = [{"name": "br"}, {"name": "eth0", "sandbox": "/n"}]
    ips = [
        {"address": "10.0.0.1/24", "interface": 0},
        {"address": "10.0.0.5/24", "interface": 1},
        {"address": "::5/64"},
    ]
    assert pod_ips({"interfaces": interfaces, "ips": ips}) == ["10.0.0.5", "::5"]


def test_resolver_text() -> None:
    config = cri.DNSConfig(servers=["10.96.0.10"], searches=["a", "b"], options=["ndots:5"])
    assert render_resolv_conf(config) == "search a b\nnameserver 10.96.0.10\noptions ndots:5\n"
    assert render_resolv_conf(cri.DNSConfig()) is None


def write_tree(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def test_usage_from_version_1_files(tmp_path: Path) -> None:
    write_tree(
        tmp_path,
        {
            "memory/pod/c1/memory.stat": "total_inactive_file 100\ntotal_rss 300\npgfault 7\npgmajfault 1\n",
            "memory/pod/c1/memory.usage_in_bytes": "1000\n",
            "memory/pod/c1/memory.limit_in_bytes": "9223372036854771712\n",
            "memory/pod/c1/memory.oom_control": "oom_kill_disable 0\nunder_oom 0\noom_kill 2\n",
            "cpuacct/pod/c1/cpuacct.usage": "55\n",
            "pids/pod/c1/pids.current": "3\n",
        },
    )
    reader = CgroupReader(HostFeatures(cgroup_version=1), str(tmp_path))
    usage = reader.usage(reader.path("/pod", "c1"))
    assert usage is not None
    assert (usage.cpu_ns, usage.memory, usage.working_set, usage.rss) == (55, 1000, 900, 300)
    assert (usage.limit, usage.processes) == (0, 3)
    assert reader.oom_kills("/pod", "c1") == 2
    assert reader.usage("/pod/c2") is None


def test_usage_from_version_2_files(tmp_path: Path) -> None:
    write_tree(
        tmp_path,
        {
            "pod/c1/memory.stat": "inactive_file 100\nanon 300\npgfault 7\npgmajfault 1\n",
            "pod/c1/memory.current": "1000\n",
            "pod/c1/memory.max": "max\n",
            "pod/c1/memory.events": "oom 1\noom_kill 1\n",
            "pod/c1/cpu.stat": "usage_usec 5\nuser_usec 3\n",
        },
    )
    reader = CgroupReader(HostFeatures(cgroup_version=2), str(tmp_path))
    usage = reader.usage("/pod/c1")
    assert usage is not None
    assert (usage.cpu_ns, usage.working_set, usage.rss, usage.limit) == (5000, 900, 300, 0)
    assert reader.oom_kills("/pod", "c1") == 1


def test_systemd_slices_nest() -> None:
    assert expand_systemd_slice("a-b-c.slice") == "/a.slice/a-b.slice/a-b-c.slice"
    reader = CgroupReader(HostFeatures(cgroup_version=2, systemd_cgroup=True))
    assert reader.path("/x/kubepods-p1.slice", "c") == "/kubepods.slice/kubepods-p1.slice/cri-skiff-c.scope"


@pytest.mark.parametrize(
    ("text", "number"), [("SIGTERM", 15), ("term", 15), ("9", 9), ("SIGRTMIN+3", 37), ("RTMAX-1", 63)]
)
def test_signal_names(text: str, number: int) -> None:
    assert views.signal_number(text) == number


def test_unknown_signals_are_rejected() -> None:
    with pytest.raises(ValueError, match="not a signal"):
        views.signal_number("SIGNOTHING")


def record(**changes: object) -> ContainerRecord:
    config = cri.ContainerConfig()
    config.metadata.name = "main"
    config.labels["app"] = "x"
    fields: dict[str, object] = {"id": "abc", "sandbox_id": "s1", "config": config.SerializeToString(), "created_at": 1}
    return ContainerRecord(**{**fields, **changes})  # type: ignore[arg-type]


def test_states_and_reasons() -> None:
    assert views.container_status(record()).state == cri.CONTAINER_CREATED
    assert views.container_status(record(started_at=2)).state == cri.CONTAINER_RUNNING
    for changes, reason in (
        ({"exit_code": 0}, "Completed"),
        ({"exit_code": 1}, "Error"),
        ({"exit_code": 137, "oom_killed": True}, "OOMKilled"),
        ({"exit_code": 128, "reason": "StartError"}, "StartError"),
    ):
        status = views.container_status(record(started_at=2, finished_at=3, **changes))
        assert (status.state, status.reason) == (cri.CONTAINER_EXITED, reason)


async def test_records_survive_encoding(tmp_path: Path) -> None:
    original, files = record(groups=[1, 2], log_path="/l"), ContainerRecordFiles(str(tmp_path))
    assert files.read() == []
    await files.save(original)
    assert files.read() == [original]


def test_container_filters() -> None:
    items = [views.container_item(record(id="abc1")), views.container_item(record(id="def2", started_at=5))]
    by_id = cri.ContainerFilter(id="abc")
    running = cri.ContainerFilter(state=cri.ContainerStateValue(state=cri.CONTAINER_RUNNING))
    assert [item.id for item in items if views.matches_filter(item, by_id)] == ["abc1"]
    assert [item.id for item in items if views.matches_filter(item, running)] == ["def2"]
    assert not any(views.matches_filter(item, cri.ContainerFilter(label_selector={"app": "y"})) for item in items)


def test_network_counters() -> None:
    text = "Inter-|\n face |\n  eth0: 10 1 2 0 0 0 0 0 20 1 3 0 0 0 0 0\n"
    assert parse_proc_net_dev(text) == [("eth0", 10, 2, 20, 3)]


def test_declared_volumes_are_filled_from_the_image(tmp_path: Path) -> None:
    layer = tmp_path / "layer"
    write_tree(layer, {"data/seed": "s"})
    mount = pb.Mount(type="bind", source=str(layer))
    config = cri.ContainerConfig()
    config.mounts.add(container_path="/mounted")
    process: dict[str, object] = {"Volumes": {"/data": {}, "/mounted": {}}}
    (bind,) = image_volumes(str(tmp_path / "own"), process, config, [mount])
    assert bind.target == "/data"
    assert (Path(bind.source) / "seed").read_text() == "s"


def test_no_layer_writes_through_a_link_of_another_one(tmp_path: Path) -> None:
    low, high, host = tmp_path / "low", tmp_path / "high", tmp_path / "host"
    write_tree(low, {"data/kept": "low", "data/changed": "low"})
    write_tree(high, {"data/folder/file": "high", "data/changed": "high"})
    host.mkdir()
    (low / "data" / "folder").symlink_to(host)
    os.mkfifo(high / "data" / "pipe")
    mount = pb.Mount(type="overlay", options=[f"lowerdir={high}:{low}"])
    (bind,) = image_volumes(str(tmp_path / "own"), {"Volumes": {"/data": {}}}, cri.ContainerConfig(), [mount])
    created = Path(bind.source)
    contents = {str(path.relative_to(created)): path.read_text() for path in created.rglob("*") if path.is_file()}
    assert contents == {"kept": "low", "changed": "high", "folder/file": "high"}
    assert list(host.iterdir()) == []


@pytest.mark.skipif(os.uname().machine != "x86_64", reason="this host has no x86_64 processor")
def test_pause_binary_exits_on_signal(tmp_path: Path) -> None:
    path = tmp_path / "pause"
    path.write_bytes(pause_binary("x86_64"))
    path.chmod(0o755)
    with subprocess.Popen([str(path)]) as process:
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(0.05)
        while not waits_for_signals(process.pid):  # before that, it ends like any program
            time.sleep(0.005)
        process.terminate()
        assert process.wait(30) == 0


def waits_for_signals(pid: int) -> bool:
    """It first ignores SIGCHLD, and only sleeps while it waits for signals."""
    lines = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return lines["State"].split()[0] == "S" and bool(int(lines["SigIgn"], 16) >> (signal.SIGCHLD - 1) & 1)


def test_the_same_files_give_the_same_image() -> None:
    files = [File("/a/b", b"x", 0o755), File("/a/l", link="b")]
    first, second = (build_image("n:1", [list(order)], {}, "amd64") for order in (files, reversed(files)))
    assert first.manifest_digest == second.manifest_digest
    assert sha256_digest(layer_tar(files)) in first.blobs
    assert b"oci-layout" in oci_archive(first)


@pytest.mark.parametrize(
    ("name", "digest", "failure", "works"),
    [
        ("own", "", RegistryError("no address"), True),
        ("own:2", "", RegistryError("refused", denied=True), True),
        ("corp.example/own", "", RegistryError("unknown", not_found=True), True),
        ("corp.example/own", "", RegistryError("refused", denied=True), False),  # it may be another, private one
        ("own", "docker.io/library/own@sha256:1", RegistryError("no address"), False),
        ("own", "corp.example/base@sha256:1", RegistryError("no address"), True),  # another name of it was pulled
        # By its id, a private image would be everybody's.
        (f"sha256:{'a' * 64}", "corp.example/base@sha256:1", RegistryError("refused", denied=True), False),
    ],
)
async def test_image_without_registry_counts_as_loaded(
    name: str, digest: str, failure: RegistryError, works: bool
) -> None:
    class Kept:
        async def find(self, text: str) -> ImageInfo:
            tags = [] if text.startswith("sha256:") else [str(parse_reference(text))]
            return ImageInfo("sha256:own", {}, "", 1, tags, [digest] if digest else [])

        asked = 0

        async def pull(self, *_: object) -> str:
            self.asked += 1
            raise failure

    kept = Kept()
    opened = SimpleNamespace(shim=SimpleNamespace(now_ns=lambda: 1), images=kept, load_command="", shared_images=None)
    service = ImageService(cast(Any, opened))
    request = cri.PullImageRequest(image=cri.ImageSpec(image=name))
    if works:
        for _ in range(2):
            assert (await service.pull_image(request, cast(Any, None))).image_ref == "sha256:own"
        # A registry that cannot be reached is left alone for a while; others may have got the image meanwhile.
        assert kept.asked == (1 if str(failure) == "no address" else 2)
    else:
        with pytest.raises(RpcError, match=str(failure)):
            await service.pull_image(request, cast(Any, None))


def test_an_index_is_searched_for_the_machine() -> None:
    entries = [
        {"digest": "a", "platform": {"os": "linux", "architecture": "arm64"}},
        {"digest": "b", "platform": {"os": "windows", "architecture": "amd64"}},
        {"digest": "c", "platform": {"os": "linux", "architecture": "amd64"}},
    ]
    assert choose_platform({"manifests": entries}, "amd64")["digest"] == "c"
    with pytest.raises(ValueError, match="no variant"):
        choose_platform({"manifests": entries[:2]}, "amd64")


def test_builds_use_the_nodes_mirrors(tmp_path: Path) -> None:
    mirror_urls = {"docker.io": "http://mirror.example:5000/hub/", "quay.io": "https://q.example"}
    written = tomllib.loads(registries_conf(RegistryHosts(mirror_urls, directory=tmp_path)))
    assert written["unqualified-search-registries"] == ["docker.io"]
    assert [(entry["prefix"], entry["location"], entry["mirror"]) for entry in written["registry"]] == [
        ("docker.io", "docker.io", [{"location": "mirror.example:5000/hub", "insecure": True}]),
        ("quay.io", "quay.io", [{"location": "q.example", "insecure": False}]),
    ]


def test_a_volume_keeps_hard_links_and_fifos(tmp_path: Path) -> None:
    (source := tmp_path / "layer/data").mkdir(parents=True)
    (target := tmp_path / "volume").mkdir()
    (source / "a").touch()
    (source / "b").hardlink_to(source / "a")
    os.mkfifo(source / "pipe")
    copy_directory([str(source.parent)], "/data", str(target))
    assert (target / "a").samefile(target / "b")
    assert not (target / "a").samefile(source / "a")
    assert (target / "pipe").is_fifo()


def test_containerds_configuration() -> None:
    plain = containerd_config("/r", "/s", "/c.sock")
    assert "io.containerd.grpc.v1.cri" in plain.splitlines()[3]
    own = containerd_config("/r", "/s", "/c.sock", cri_plugin=True)
    assert "restrict_oom_score_adj = true" in own
    assert '[plugins."io.containerd.grpc.v1.cri".cni]' in own
