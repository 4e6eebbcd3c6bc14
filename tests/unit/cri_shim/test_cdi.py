"""CDI devices, from spec files to the OCI spec. `tests/devices` compares the same with containerd."""

import json
import os
from pathlib import Path
from typing import Any

import pytest

from cri_shim.containers.cdi_specs import requested_devices, resolve_edits
from cri_shim.docker import oci_to_docker
from cri_shim.oci.oci_spec import ResolvedUser
from skiff_pb.cri import runtime_pb2 as cri
from tests.unit.cri_shim.test_oci_spec import mount_at, spec_of

NULL = {"type": "c", "major": 1, "minor": 3}
HOOK = {"hookName": "createContainer", "path": "/bin/x", "args": ["x"]}


def write_spec(path: Path, shared: dict[str, Any] | None = None, **devices: dict[str, Any]) -> None:
    listed = [{"name": name, "containerEdits": edits} for name, edits in devices.items()]
    path.parent.mkdir(exist_ok=True)
    path.write_text(
        json.dumps({"cdiVersion": "1.1.0", "kind": "x.dev/gpu", "containerEdits": shared, "devices": listed})
    )


def inject(directory: Path, *names: str, config: cri.ContainerConfig | None = None, **changes: Any) -> dict[str, Any]:
    edits = resolve_edits([f"x.dev/gpu={name}" for name in names], [str(directory)])
    return spec_of(config or cri.ContainerConfig(), device_edits=edits, **changes)


def test_devices_come_from_the_field_and_from_annotations() -> None:
    annotations = {
        "cdi.k8s.io/a": "x.dev/gpu=1,x.dev/gpu=0",
        "cdi.k8s.io/b": "y.dev/usb=0",
        "cdi.k8s.iox": "z.dev/no=0",
    }
    config = cri.ContainerConfig(CDI_devices=[cri.CDIDevice(name="x.dev/gpu=0")], annotations=annotations)
    assert requested_devices(config) == ["x.dev/gpu=0", "x.dev/gpu=1", "y.dev/usb=0"]


@pytest.mark.parametrize(
    ("user", "given", "expected"),
    [
        (ResolvedUser(), {}, {}),
        (ResolvedUser(1000, 2000), {}, {"uid": 1000, "gid": 2000}),
        (ResolvedUser(1000, 0), {}, {"uid": 1000}),
        (ResolvedUser(1000, 2000), {"uid": 0, "gid": 44, "fileMode": 0}, {"uid": 0, "gid": 44, "fileMode": 0}),
    ],
)
def test_owner_of_a_device(tmp_path: Path, user: ResolvedUser, given: dict[str, int], expected: dict[str, int]) -> None:
    node = {"path": "/dev/x", "hostPath": "/dev/null", "permissions": "rw", **given}
    write_spec(tmp_path / "x.json", a={"deviceNodes": [node]})
    linux = inject(tmp_path, "a", user=user)["linux"]
    assert linux["devices"] == [{"path": "/dev/x", **NULL, "fileMode": 0o666, **expected}]
    assert linux["resources"]["devices"][1:] == [{"allow": True, **NULL, "access": "rw"}]


def test_the_mode_is_the_hosts_and_a_fifo_needs_no_cgroup_rule(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "fifo", 0o600)
    absent = {"path": "/dev/absent", "type": "c", "major": 240}
    write_spec(tmp_path / "x.json", a={"deviceNodes": [{"path": "/dev/x", "hostPath": f"{tmp_path}/fifo"}, absent]})
    linux = inject(tmp_path, "a")["linux"]
    fifo = {"path": "/dev/x", "type": "p", "major": 0, "minor": 0, "fileMode": 0o600}
    assert linux["devices"] == [fifo, {**absent, "minor": 0}]
    assert [rule["major"] for rule in linux["resources"]["devices"][1:]] == [240]


@pytest.mark.parametrize(
    ("node", "message"),
    [
        ({"path": "/dev/absent"}, "/dev/absent: No such file"),
        ({"path": "/etc/passwd"}, "/etc/passwd: not a device"),
        ({"path": "/dev/null", "type": "b"}, "/dev/null has the type c"),
    ],
)
def test_a_device_that_the_host_lacks(tmp_path: Path, node: dict[str, str], message: str) -> None:
    write_spec(tmp_path / "x.json", a={"deviceNodes": [node]})
    with pytest.raises(ValueError, match=message):
        inject(tmp_path, "a")


def test_a_files_edits_apply_once_and_devices_win_over_the_pod(tmp_path: Path) -> None:
    mounts = [{"hostPath": f"/host{path}", "containerPath": path, "options": ["bind"]} for path in ("/a/b/c", "/a")]
    shared = {"env": ["A=file", "B=file"], "hooks": [HOOK], "mounts": mounts, "additionalGids": [0, 44]}
    write_spec(tmp_path / "x.json", shared, a={"env": ["B=a"], "additionalGIDs": [44, 7]}, b={"env": ["C=b=c"]})
    own = [cri.Mount(container_path=path, host_path="/own") for path in ("/a/b/c", "/a/b")]
    spec = inject(tmp_path, "a", "b", config=cri.ContainerConfig(mounts=own))
    assert [line for line in spec["process"]["env"] if line[1] == "="] == ["A=file", "B=a", "C=b=c"]
    assert spec["process"]["user"]["additionalGids"] == [44, 7]
    assert spec["hooks"] == {"createContainer": [{"path": "/bin/x", "args": ("x",)}]}
    sources = [mount["source"] for mount in spec["mounts"] if mount["destination"].startswith("/a")]
    assert sources == ["/host/a", "/own", "/host/a/b/c"]
    assert mount_at(spec, "/a")["options"] == ["bind"]


def test_later_directories_win_and_files_of_one_conflict(tmp_path: Path) -> None:
    directories = [str(tmp_path / name) for name in ("etc", "absent", "run")]
    write_spec(tmp_path / "etc/x.json", a={"env": ["A=etc"]})
    write_spec(tmp_path / "run/x.yaml", a={"env": ["A=run"]})
    assert resolve_edits(["x.dev/gpu=a"], directories)[-1].env == ("A=run",)
    write_spec(tmp_path / "run/y.json", a={"env": ["A=again"]})
    with pytest.raises(ValueError, match=r"unresolvable CDI devices x\.dev/gpu=a: both .*x\.yaml and .*y\.json"):
        resolve_edits(["x.dev/gpu=a"], directories)


@pytest.mark.parametrize(
    ("edits", "reason"),
    [
        ({}, "no containerEdits"),
        ({"env": ["=1"]}, "env"),
        ({"hooks": [{**HOOK, "hookName": "later"}]}, "later"),
        ({"mounts": [{"containerPath": "/x"}]}, "hostPath"),
        ({"deviceNodes": [{"path": "/dev/null", "permissions": "x"}]}, "permissions"),
        ({"intelRdt": {"closID": ".."}}, "closID"),
        ({"deviceNode": []}, "unknown field `deviceNode`"),
    ],
)
def test_the_error_names_an_invalid_file(tmp_path: Path, edits: dict[str, Any], reason: str) -> None:
    write_spec(tmp_path / "x.json", a=edits)
    with pytest.raises(ValueError, match=rf"unresolvable CDI devices x\.dev/gpu=a: .*x\.json is invalid: .*{reason}"):
        inject(tmp_path, "a")


def test_yaml_among_half_written_files(tmp_path: Path) -> None:
    devices = "[{name: 0, containerEdits: {env: [A=1]}}, {name: 1:0, containerEdits: {env: [B=2]}}]"
    (tmp_path / "good.yaml").write_text(f"cdiVersion: 0.5.0\nkind: x.dev/gpu\ndevices: {devices}")
    for number, text in enumerate((b"kind: y.dev/gpu\ndevices: [{name: ", b"", b"{", b"\xff\0", b"[1]")):
        (tmp_path / f"half{number}.yaml").write_bytes(text)
    os.mkfifo(tmp_path / "blocking.json")
    assert {"A=1", "B=2"} <= set(inject(tmp_path, "0", "1:0")["process"]["env"])


def test_docker_gets_device_nodes_and_bind_mounts_and_rejects_hooks(tmp_path: Path) -> None:
    mount = {"hostPath": "/opt/x", "containerPath": "/x", "options": ["bind", "ro"]}
    node = {"path": "/dev/x", "hostPath": "/dev/null"}
    write_spec(tmp_path / "x.json", a={"deviceNodes": [node], "mounts": [mount]}, b={"hooks": [HOOK]})
    devices = oci_to_docker.cdi_devices(resolve_edits(["x.dev/gpu=a"], [str(tmp_path)]))
    host_config = oci_to_docker.docker_create_request_body(inject(tmp_path, "a"), "", devices * 2)["HostConfig"]
    assert host_config["Devices"] == [
        {"PathOnHost": "/dev/null", "PathInContainer": "/dev/x", "CgroupPermissions": "rwm"}
    ]
    assert [(mount["Source"], mount["ReadOnly"]) for mount in host_config["Mounts"]] == [("/opt/x", True)]
    with pytest.raises(ValueError, match="Docker cannot apply"):
        oci_to_docker.cdi_devices(resolve_edits(["x.dev/gpu=b"], [str(tmp_path)]))
