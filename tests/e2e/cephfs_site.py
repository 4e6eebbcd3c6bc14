"""Two nodes and a Ceph server for the suite `cephfs`, and the applications that its tests run."""

import json
import os
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import yaml

from apimachinery import Obj
from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tests.e2e.cluster import is_ready
from tests.e2e.driver_images import containers, copy_with_libraries
from tests.networks.topology import Topology
from tests.support import ceph
from tests.support.hosts.host import Host
from tests.support.waiting import eventually

NET = "10.89.91"
DRIVER = "cephfs.csi.ceph.com"
#: The container exits when /tmp/exit appears.
IDLE = "trap exit TERM; until [ -e /tmp/exit ]; do sleep 1; done"
#: Lets pods run the host's Python as /host/bin/python3.
_HOST_PATHS = {"/host": "/usr"} | {path: path for path in ("/lib", "/lib64") if os.path.isdir(path)}


class CephCluster:
    """The control-plane node a and the worker b, which both run pods and mount the filesystem."""

    def __init__(self, topology: Topology) -> None:
        self.topology = topology
        self.ceph = ceph.Ceph(topology.system_host("ceph", lan=f"{NET}.9/24"), f"{NET}.9")
        self.a = topology.system_host("a", f"{NET}.254", lan=f"{NET}.1/24")
        self.b = topology.system_host("b", f"{NET}.254", lan=f"{NET}.2/24")
        self.a.environment["KUBECONFIG"] = str(self.a.kubeconfig)
        for node in (self.a, self.b):
            self.ceph.configure_client(node)
            ceph.mount(node)
        topology.up(self.a)
        topology.join(self.b)

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        return self.topology.kubectl(*arguments, input=stdin, timeout=300).stdout

    def apply(self, *objects: Obj) -> None:
        self.kubectl("apply", "-f-", stdin=yaml.safe_dump_all(objects))

    def boot(self, node: Host) -> None:
        """Starts a node after a power loss."""
        node.create()
        self.topology.connect(node, "lan", f"{NET}.{1 if node is self.a else 2}/24")
        node.ip(f"route add default via {NET}.254")
        ceph.mount(node)
        node.skiff("up", "--no-kubeconfig")

    def install_csi_driver(self, sources: Path, scratch: Path) -> None:
        """Installs ceph-csi's node plugin by its own manifests, in images made of the given binaries."""
        deploy = sources / "ceph-csi/deploy"
        files = [deploy / f"cephfs/kubernetes/{name}.yaml" for name in ("csidriver", "csi-nodeplugin-rbac")]
        files += [deploy / "cephfs/kubernetes/csi-cephfsplugin.yaml", deploy / "ceph-conf.yaml"]
        objects = [manifest for file in files for manifest in yaml.safe_load_all(file.read_text()) if manifest]
        by_name = {container["name"]: container for manifest in objects for container in containers(manifest)}
        # NodeUnstageVolume returns before ceph-fuse has written its cache and closed its session.
        by_name["csi-cephfsplugin"]["lifecycle"] = {"preStop": {"sleep": {"seconds": 10}}}
        for image in {container["image"] for container in by_name.values()}:
            programs = [sources / "node-driver-registrar/bin/csi-node-driver-registrar"]
            if "cephcsi" in image:
                tools = (Path(str(shutil.which(tool))) for tool in ("ceph-fuse", "mount", "umount"))
                programs = [sources / "ceph-csi/_output/cephcsi", *tools]
            self._build_image(image, programs, scratch / programs[0].name)
        clusters = json.dumps([{"clusterID": self.ceph.fsid, "monitors": [self.ceph.address]}])
        self.apply(
            _object("ConfigMap", "ceph-csi-config", data={"config.json": clusters}),
            _object("ConfigMap", "ceph-csi-encryption-kms-config", data={"config.json": "{}"}),
            _object("Secret", "ceph", stringData={"userID": ceph.USER, "userKey": self.ceph.key}),
            *objects,
        )
        eventually(
            lambda: self.kubectl("get", "csinodes", "-o=jsonpath={..drivers[*].name}").split() == [DRIVER] * 2,
            lambda: f"the driver is registered: {self.kubectl('logs', 'ds/csi-cephfsplugin', '-c=csi-cephfsplugin')}",
            pause=1,
        )

    def _build_image(self, image: str, programs: Sequence[Path], context: Path) -> None:
        for program in programs:
            copy_with_libraries(str(program), context / "root")
        (context / "Dockerfile").write_text(f'FROM {TOOLBOX_IMAGE}\nCOPY root /\nENTRYPOINT ["{programs[0]}"]\n')
        for node in (self.a, self.b):
            node.skiff("image", "build", f"--tag={image}", str(context))


@dataclass
class Application:
    """A namespace with the ReadWriteMany PVC `shared`, which is a directory of the same name in CephFS."""

    site: CephCluster
    name: str

    @property
    def directory(self) -> str:
        """The volume's path on each host."""
        return f"{ceph.MOUNT_POINT}/{self.name}"

    def create(self, source: Obj) -> None:
        """Creates the namespace, and a PersistentVolume with this source."""
        self.site.ceph.host.run("mkdir", self.directory)
        self.site.kubectl("create", "namespace", self.name)
        common, size = {"accessModes": ["ReadWriteMany"], "storageClassName": ""}, {"storage": "1Gi"}
        self.apply(
            _object("PersistentVolume", self.name, spec={**common, **source, "capacity": size}),
            _claim("shared", volumeName=self.name, **common),
        )

    def local_source(self, path: str = "") -> Obj:
        nodes = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["a", "b"]}
        affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [nodes]}]}}
        return {"local": {"path": path or self.directory}, "nodeAffinity": affinity}

    def csi_source(self) -> Obj:
        attributes = {"clusterID": self.site.ceph.fsid, "fsName": ceph.FILESYSTEM, "rootPath": f"/{self.name}"}
        attributes |= {"staticVolume": "true", "mounter": "fuse"}
        volume = {"driver": DRIVER, "volumeHandle": self.name, "volumeAttributes": attributes}
        return {"csi": volume | {"nodeStageSecretRef": {"namespace": "default", "name": "ceph"}}}

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        return self.site.kubectl("-n", self.name, *arguments, stdin=stdin)

    def apply(self, *objects: Obj) -> None:
        self.kubectl("apply", "-f-", stdin=yaml.safe_dump_all(objects))

    def deploy(
        self, name: str, node: Host, script: str = IDLE, *, sub_path: str = "", standard: bool = False, **spec: object
    ) -> None:
        """Creates a Deployment that prefers a node, with the volume at /shared and perhaps its own at /standard."""
        claims = ["shared", "standard"] if standard else ["shared"]
        volumes: list[Obj] = [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in claims]
        mounts: list[Obj] = [{"name": claim, "mountPath": f"/{claim}"} for claim in claims]
        mounts[0]["subPath"] = sub_path
        for inside, outside in _HOST_PATHS.items():
            volumes.append({"name": inside[1:], "hostPath": {"path": outside}})
            mounts.append({"name": inside[1:], "mountPath": inside, "readOnly": True})
        term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}]}
        preference = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": term}]}
        container = {"name": "main", "image": TOOLBOX_IMAGE, "command": ["sh", "-ec", script], "volumeMounts": mounts}
        spec |= {"containers": [container], "volumes": volumes, "affinity": {"nodeAffinity": preference}}
        template = {"metadata": {"labels": {"app": name}}, "spec": spec | {"terminationGracePeriodSeconds": 3}}
        deployment = _object(
            "Deployment", name, spec={"selector": {"matchLabels": {"app": name}}, "template": template}
        )
        claim = [_claim("standard", accessModes=["ReadWriteOnce"])] if standard else []
        self.apply(*claim, deployment | {"apiVersion": "apps/v1"})

    def pods(self, name: str) -> list[Obj]:
        return self.site.topology.kubectl.pods(self.name, f"app={name}")

    def wait_ready(self, name: str, node: Host) -> "Shell":
        """Waits until a Deployment's pod is Ready on a node."""
        [pod] = eventually(
            lambda: [pod for pod in self.pods(name) if is_ready(pod) and pod["spec"]["nodeName"] == node.name],
            lambda: f"{name} is Ready on {node.name}:\n{self.events()}",
            seconds=180,
            pause=1,
        )
        return Shell(self, pod["metadata"]["name"])

    def start(self, name: str, node: Host) -> "Shell":
        self.deploy(name, node)
        return self.wait_ready(name, node)

    def events(self) -> str:
        return self.kubectl("get", "events")

    def wait_for_event(self, text: str) -> None:
        eventually(self.events, f"an event with {text!r}", pause=1, accept=lambda events: text in events)

    def stop(self) -> None:
        """Deletes the Deployments, and waits until their pods are gone."""
        self.kubectl("delete", "deployments", "--all")
        eventually(lambda: self.kubectl("get", "pods"), "the pods are gone", pause=1, accept=lambda pods: not pods)

    def stored_checksum(self, file: str) -> str:
        """Returns a file's SHA-256 as the Ceph server's own client reads it, without skiff."""
        return self.site.ceph.host.sh(f"sha256sum {self.directory}/{file}").split()[0]


@dataclass
class Shell:
    """Runs scripts in one pod."""

    application: Application
    pod: str

    def __call__(self, script: str) -> str:
        return self.application.kubectl("exec", self.pod, "--", "sh", "-ec", script).strip()

    def write_random(self, path: str) -> str:
        """Writes and syncs 8 MiB, and returns the SHA-256 of what was generated."""
        self(f"head -c 8388608 /dev/urandom > /tmp/random; dd if=/tmp/random of={path} bs=1M conv=fsync")
        return self.checksum("/tmp/random")

    def checksum(self, path: str) -> str:
        return self(f"sha256sum {path}").split()[0]


def _object(kind: str, name: str, **fields: object) -> Obj:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, **fields}


def _claim(name: str, **spec: object) -> Obj:
    return _object("PersistentVolumeClaim", name, spec={"resources": {"requests": {"storage": "1Gi"}}, **spec})
