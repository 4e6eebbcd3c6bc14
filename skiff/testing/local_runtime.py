"""The container runtime for registered images, in the test's process; `simcluster.local_containers` is its client."""

import base64
import contextlib
import json
import shutil
import socket
import tempfile
import threading
import time
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from skiff.testing.entrypoints import GRACE_PERIOD, Container, Entrypoint, run_entrypoint
from skiff.testing.fork_server import socket_directory
from skiff.testing.kubeconfig import write_kubeconfig

TOKEN_PATH = "/var/run/secrets/kubernetes.io/serviceaccount/token"
#: The exit code with which containerd reports a container that could not be started.
START_ERROR = 128
#: Output is sent in pieces of this many characters, since the cluster limits the length of a line.
OUTPUT_CHUNK = 16384


class LocalRuntime:
    """Runs one container for each connection to a unix socket in a private directory."""

    def __init__(self, server: str, ca_bundle: str) -> None:
        self._server = server
        self._ca_bundle = ca_bundle
        #: Entrypoints by image pattern.
        self.images: dict[str, Entrypoint] = {}
        self._directory = Path(tempfile.mkdtemp(prefix="skiff-pods-", dir=socket_directory())).resolve()
        #: Holds a directory for each PersistentVolume, and for each other volume of each pod.
        self.volumes = self._directory / "volumes"
        self.volumes.mkdir()
        self.address = str(self._directory / "runtime")
        self._is_closed = False
        self._mount_lock = threading.Lock()
        self._runs: list[tuple[threading.Thread, threading.Event]] = []
        listener = socket.socket(socket.AF_UNIX)
        listener.bind(self.address)
        listener.listen(1024)
        self._acceptor = threading.Thread(target=self._accept, args=[listener], name="local runtime", daemon=True)
        self._acceptor.start()

    def close(self) -> None:
        """Stops all containers and removes their files."""
        self._is_closed = True
        with socket.socket(socket.AF_UNIX) as wakeup, contextlib.suppress(OSError):
            wakeup.connect(self.address)
        self._acceptor.join(GRACE_PERIOD)
        for _, stopped in self._runs:
            stopped.set()
        deadline = time.monotonic() + 2 * GRACE_PERIOD
        for thread, _ in self._runs:
            thread.join(max(0.0, deadline - time.monotonic()))
        shutil.rmtree(self._directory, ignore_errors=True)

    def _accept(self, listener: socket.socket) -> None:
        with listener:
            while not self._is_closed:
                connection, _ = listener.accept()
                stopped = threading.Event()
                thread = threading.Thread(target=self._serve, args=[connection, stopped], name="container", daemon=True)
                self._runs = [*(run for run in self._runs if run[0].is_alive()), (thread, stopped)]
                thread.start()

    def _serve(self, connection: socket.socket, stopped: threading.Event) -> None:
        def send(**message: object) -> None:
            with contextlib.suppress(OSError):  # the container is being stopped
                connection.sendall(json.dumps(message).encode() + b"\n")

        def write(text: str) -> None:
            for start in range(0, len(text), OUTPUT_CHUNK):
                send(output=text[start : start + OUTPUT_CHUNK])

        def wait_for_disconnect() -> None:
            with contextlib.suppress(OSError):
                connection.recv(1)
            stopped.set()

        with connection, connection.makefile("rb") as stream:
            line = stream.readline()
            if not line.endswith(b"\n"):
                return
            request = json.loads(line)
            watcher = threading.Thread(target=wait_for_disconnect, daemon=True)
            watcher.start()
            try:
                container = self._create_container(request, stopped)
                send(exit_code=run_entrypoint(self.images[request["pattern"]], container, write))
            except (OSError, ValueError, KeyError) as error:
                write(f"cannot start the container: {error}\n")
                send(exit_code=START_ERROR)
            watcher.join()

    def _create_container(self, request: dict[str, Any], stopped: threading.Event) -> Container:
        directory = Path(tempfile.mkdtemp(dir=self._directory))
        api = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(urlsplit(self._server).port)}
        container = Container(
            **{name: request[name] for name in ("name", "image", "pod", "command", "args")},
            env=request["env"] | api,
            root=directory / "root",
            mount_paths=[mount["mountPath"] for mount in request["mounts"]],
            kubeconfig=directory / "kubeconfig",
            stopped=stopped,
        )
        container.root.mkdir()
        with self._mount_lock:  # containers share volumes
            for mount in sorted(request["mounts"], key=lambda mount: len(mount["mountPath"])):
                self._mount(mount, container.path(mount["mountPath"]))
        container.kubeconfig.touch()  # without a token, clients must not fall back to the user's own cluster
        if (token := container.path(TOKEN_PATH)).exists():
            user = {"token": token.read_text()}
            namespace = container.pod["metadata"]["namespace"]
            write_kubeconfig(container.kubeconfig, self._server, self._ca_bundle, user, namespace)
        return container

    def _mount(self, mount: dict[str, Any], target: Path) -> None:
        """Writes a volume's files and links `target` to it: a real mount would need root."""
        volume = self.volumes / mount["volume"]
        source = volume / mount["subPath"]
        if not all(path.resolve().is_relative_to(self._directory) for path in (source, target.parent, target)):
            raise ValueError(f"the mount at {mount['mountPath']} leads out of the container")
        for name, (content, mode) in mount["files"].items():
            temporary = self._directory / "file"  # another container may be reading the old file
            temporary.write_bytes(base64.b64decode(content))
            temporary.chmod(mode | 0o400)
            (volume / name).parent.mkdir(parents=True, exist_ok=True)
            temporary.replace(volume / name)
        if not source.exists():
            source.mkdir(parents=True)
        target.parent.mkdir(parents=True, exist_ok=True)
        target.unlink(missing_ok=True)  # a mount inside another volume is still there from the previous run
        target.symlink_to(source)
