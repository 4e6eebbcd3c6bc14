"""The writers, and the record of what was acknowledged to them: a 2xx response, or a completed fsync."""

import base64
import contextlib
import hashlib
import http.client
import itertools
import json
import platform
import shutil
import ssl
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, TypeVar

import yaml

from contracts.storage_operations import OUT_OF_SERVICE_TAINT
from cri_shim.images.builtin_images import GO_ARCHITECTURES, find_busybox
from cri_shim.images.image_build import LayerFileEntry, build_image, oci_archive
from tests.chaos.lifecycle.hosts import STATE, LifecycleHost
from tests.support.waiting import WaitTimeoutError, eventually

T = TypeVar("T")
IMAGE = "skiff.local/writer:1"
SECRETS = "/api/v1/namespaces/default/secrets"
PORT = 8080
WRITE_INTERVAL = 1.0
RECOVERY_TIMEOUT = 180.0
#: Writes a random file to the volume once, then appends records. Events go to a file on none of the host's disks.
SCRIPT = f"""
read id < /proc/sys/kernel/random/uuid
echo $id > /id
trap 'sleep 0.2; echo terminated $id >> /events; exit' TERM
echo started $id >> /events
if [ ! -f /data/payload ]; then
  dd if=/dev/urandom of=/data/payload bs=1024 count=256 conv=fsync 2> /dev/null
  echo $HOST | dd of=/data/host conv=fsync 2> /dev/null
  echo checksum $(sha256sum < /data/payload) >> /events
fi
httpd -p {PORT} -h /data
while true; do
  n=$((n + 1))
  printf '\\n%s\\n' $id.$n >> /data/records &&
    dd if=/dev/null of=/data/records conv=notrunc,fsync 2> /dev/null &&
    echo synced $id.$n >> /events
  sleep 0.5
done
"""


class ViolationError(Exception):
    """skiff has broken one of its promises."""


def after_recovery(what: str, attempt: Callable[[], T]) -> T:
    """Retries while `attempt` fails with a connection or HTTP error. Raises ViolationError after the timeout."""
    errors = OSError, http.client.HTTPException
    try:
        return eventually(attempt, what, RECOVERY_TIMEOUT, pause=0.2, accept=lambda _: True, retry_on=errors)
    except WaitTimeoutError as error:
        raise ViolationError(str(error)) from None


def _request(connection: http.client.HTTPConnection, path: str, body: object = None, method: str = "") -> bytes:
    with contextlib.closing(connection):
        if body is None:
            connection.request(method or "GET", path)
        else:
            content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
            connection.request(method or "POST", path, json.dumps(body), {"Content-Type": content_type})
        response = connection.getresponse()
        content = response.read()
    if response.status // 100 != 2:
        raise http.client.HTTPException(f"{path}: {response.status} {content[:300]!r}")
    return content


def _secret_data(number: int) -> dict[str, str]:
    return {"value": base64.b64encode(hashlib.sha256(b"%d" % number).digest()).decode()}


def tls_context(kubeconfig: str) -> ssl.SSLContext:
    """Returns a client context with the CA bundle and the client certificate of a kubeconfig's text."""
    parsed = yaml.safe_load(kubeconfig)
    ca = base64.b64decode(parsed["clusters"][0]["cluster"]["certificate-authority-data"])
    tls = ssl.create_default_context(cadata=ca.decode())
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        for field in ("client-certificate-data", "client-key-data"):
            file.write(base64.b64decode(parsed["users"][0]["user"][field]))
        tls.load_cert_chain(file.name)
    return tls


class ApiWriter:
    """Creates numbered Secrets through every host's API server, also while that host is supposed to be down."""

    def __init__(self, first: LifecycleHost) -> None:
        self.load_kubeconfig(first)
        self.numbers = itertools.count()
        self.acknowledged: set[int] = set()
        #: Writes that a restore has to have undone.
        self.undone: set[int] = set()
        #: A host that gets no writes in the background.
        self.paused: LifecycleHost | None = None

    def load_kubeconfig(self, host: LifecycleHost) -> None:
        """Continues with the host's current admin.conf."""
        self.kubeconfig = host.path(f"{STATE}/kubeconfig/admin.conf").read_text()
        self._tls = tls_context(self.kubeconfig)

    def request(self, host: LifecycleHost, path: str, body: object = None, method: str = "") -> Any:
        connection = http.client.HTTPSConnection(host.address, 6443, timeout=20, context=self._tls)
        return json.loads(_request(connection, path, body, method))

    def write(self, host: LifecycleHost) -> None:
        number = next(self.numbers)
        metadata = {"name": str(number), "labels": {"chaos": ""}}
        self.request(host, SECRETS, {"metadata": metadata, "data": _secret_data(number)})
        self.acknowledged.add(number)

    def start(self, hosts: Sequence[LifecycleHost]) -> None:
        def keep_writing(host: LifecycleHost) -> None:
            while True:
                with contextlib.suppress(OSError, http.client.HTTPException):
                    if host is not self.paused:
                        self.write(host)
                time.sleep(WRITE_INTERVAL * len(hosts))

        for host in hosts:
            threading.Thread(target=keep_writing, args=(host,), daemon=True).start()

    def stored(self, host: LifecycleHost) -> set[int]:
        """Returns the numbers of the Secrets that this host serves with the right content."""
        listed = after_recovery(
            f"a list from {host.name}", lambda: self.request(host, f"{SECRETS}?labelSelector=chaos")
        )
        stored_data = {int(secret["metadata"]["name"]): secret.get("data") for secret in listed["items"]}
        return {number for number, data in stored_data.items() if data == _secret_data(number)}

    def verify(self, host: LifecycleHost) -> None:
        after_recovery(f"a write through {host.name}", lambda: self.write(host))
        expected = self.acknowledged.copy()
        stored = self.stored(host)
        if lost := expected - stored:
            raise ViolationError(f"{host.name} lacks {len(lost)} of {len(expected)} acknowledged API writes")
        if kept := self.undone & stored:
            raise ViolationError(f"{host.name} serves {len(kept)} API writes that are newer than the restored backup")


def image_archive(version: int) -> bytes:
    """Returns the writer's image. Each version has a new top layer, without which the container cannot run."""
    catatonit = shutil.which("catatonit")
    assert catatonit is not None
    base = [
        LayerFileEntry("/bin/busybox", Path(find_busybox()).read_bytes(), 0o755),
        LayerFileEntry("/bin/catatonit", Path(catatonit).read_bytes(), 0o755),
        *(LayerFileEntry(f"/bin/{name}", link="busybox") for name in ("sh", "dd", "sleep", "httpd", "sha256sum")),
    ]
    top = [LayerFileEntry("/writer.sh", f"# version {version}{SCRIPT}".encode())]
    # Like tini and s6, catatonit blocks SIGTERM and waits for it, instead of installing a handler.
    config = {"Env": ["PATH=/bin"], "Cmd": ["catatonit", "--", "sh", "/writer.sh"]}
    return oci_archive(build_image(IMAGE, [base, top], config, GO_ARCHITECTURES[platform.machine()]))


class VolumeWriter:
    """A pod on one host that appends to a `standard` volume, and serves it over HTTP."""

    def __init__(self, host: LifecycleHost) -> None:
        self._host = host
        self._file = host.system.logs / "writer-events"
        self._file.touch()
        self._rolled_back: set[str] = set()
        self._lost_power: set[str] = set()

    def deploy(self, api: ApiWriter, server: LifecycleHost) -> None:
        host = self._host
        metadata = {"name": f"writer-{host.number}"}
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Mi"}}}
        api.request(server, "/api/v1/namespaces/default/persistentvolumeclaims", {"metadata": metadata, "spec": claim})
        pre_stop = ["sh", "-c", "read id < /id; echo preStop $id >> /events"]
        container = {
            "name": "writer",
            "image": IMAGE,
            "env": [{"name": "HOST", "value": str(host.number)}],
            "ports": [{"containerPort": PORT, "hostPort": PORT}],
            "lifecycle": {"preStop": {"exec": {"command": pre_stop}}},
            "volumeMounts": [{"name": "data", "mountPath": "/data"}, {"name": "events", "mountPath": "/events"}],
        }
        pod = {
            "nodeSelector": {"kubernetes.io/hostname": host.name},
            "tolerations": [{"key": OUT_OF_SERVICE_TAINT, "operator": "Exists"}],  # a failover leaves it alone
            "containers": [container],
            "volumes": [
                {"name": "data", "persistentVolumeClaim": {"claimName": metadata["name"]}},
                {"name": "events", "hostPath": {"path": f"/var/log/{self._file.name}", "type": "File"}},
            ],
        }
        spec = {"selector": {"matchLabels": metadata}, "template": {"metadata": {"labels": metadata}, "spec": pod}}
        api.request(server, "/apis/apps/v1/namespaces/default/daemonsets", {"metadata": metadata, "spec": spec})

    def _events(self, kind: str) -> list[str]:
        lines = self._file.read_text().split("\n")[:-1]
        return [line.partition(" ")[2] for line in lines if line.startswith(f"{kind} ")]

    def acknowledged(self) -> set[str]:
        return set(self._events("synced")) - self._rolled_back

    def roll_back(self, backed_up: set[str]) -> None:
        self._rolled_back = set(self._events("synced")) - backed_up

    def note_power_loss(self) -> None:
        self._lost_power.update(self._events("started")[-1:])

    def verify(self) -> None:
        """Waits until the pod writes, then checks the volume as the pod sees it."""
        host, before = self._host, self.acknowledged()

        def fetch(path: str) -> bytes:
            return _request(http.client.HTTPConnection(host.address, PORT, timeout=3), path)

        def read() -> tuple[set[str], bytes, bytes]:
            if (expected := self.acknowledged()) == before:
                raise ConnectionError("it does not write")
            return expected, fetch("/records"), fetch("/payload")

        expected, content, payload = after_recovery(f"the pod on {host.name}", read)
        if lost := expected - set(content.decode(errors="replace").split()):
            raise ViolationError(f"the volume on {host.name} lacks {len(lost)} of {len(expected)} fsynced records")
        if hashlib.sha256(payload).hexdigest() != self._events("checksum")[0].split()[0]:
            raise ViolationError(f"a file in the volume on {host.name} no longer has its first checksum")

    def verify_routes(self, api: ApiWriter, server: LifecycleHost) -> None:
        """Waits until the apiserver on `server` reaches this host's kubelet and, by the pod network, this very pod."""
        host, pods = self._host, "/api/v1/namespaces/default/pods"

        def reach() -> None:
            addresses = api.request(server, f"/api/v1/nodes/{host.name}")["status"]["addresses"]
            if {"type": "InternalIP", "address": host.address} not in addresses:
                raise ConnectionError(f"its Node has {addresses}")
            running = api.request(server, f"/api/v1/nodes/{host.name}/proxy/pods")["items"]
            names = [pod["metadata"]["name"] for pod in running if pod["spec"]["nodeName"] == host.name]
            if not names or api.request(server, f"{pods}/{names[0]}:{PORT}/proxy/host") != host.number:
                raise ConnectionError("another node responds")

        after_recovery(f"{server.name} to reach the kubelet and the pod on {host.name}", reach)

    def termination_errors(self, running: bool) -> list[str]:
        """Describes containers that were not stopped gracefully, although their host had power."""
        stopped = set(self._events("started")[: -1 if running else None]) - self._lost_power
        promises = {"preStop": "its preStop hook", "terminated": "SIGTERM and time to handle it"}
        return [
            f"a container on {self._host.name} did not get {promise}"
            for event, promise in promises.items()
            if stopped - set(self._events(event))
        ]
