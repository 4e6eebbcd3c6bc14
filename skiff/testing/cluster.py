"""The object that a test gets from the fixture `cluster`: short synchronous calls to one cluster."""

import asyncio
import base64
import contextlib
import functools
import itertools
import json
import os
import random
import socket
import tempfile
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Any, NamedTuple

from skiff.testing import operators
from skiff.testing.fork_server import ForkServer

Obj = dict[str, Any]
#: Default timeouts of `wait` and `wait_until_idle`, in seconds.
WAIT_TIMEOUT = 30.0
IDLE_TIMEOUT = 120.0
#: `wait` releases the control connection this often, in seconds, so that other threads can use it.
WAIT_SLICE = 0.5


class ClusterError(Exception):
    """The cluster rejected a request.

    `reason` is the reason of the API's Status, such as "NotFound" or "Invalid", and `code` is the HTTP status. They
    are "" and 0 if the error did not come from the apiserver.
    """

    def __init__(self, message: str, reason: str = "", code: int = 0) -> None:
        super().__init__(message)
        self.reason = reason
        self.code = code


class RecordedRequest(NamedTuple):
    """An API request of an external client, as `Cluster.recorded_requests` returns it."""

    user_agent: str
    #: The API verb, such as "list" or "patch".
    verb: str
    #: With API group and subresource, such as "deployments.apps" or "pods/status".
    resource: str
    namespace: str
    name: str
    #: The HTTP status of the response; 0 if there was none.
    code: int
    #: Whether the request modified any object.
    changed: bool

    @property
    def is_write(self) -> bool:
        """Whether the verb is one that can modify objects."""
        return self.verb not in ("get", "list", "watch")


class AsyncCluster:
    """All methods of the cluster as coroutines. Each runs in a thread, so that the event loop keeps running."""

    def __init__(self, cluster: "Cluster") -> None:
        self._cluster = cluster

    def __getattr__(self, name: str) -> Callable[..., Awaitable[Any]]:
        return functools.partial(asyncio.to_thread, getattr(self._cluster, name))


class Cluster:
    """A test cluster with a synchronous API.

    Objects are dicts, addressed as `kind/name` with any kind name that kubectl accepts. All methods raise ClusterError
    if the cluster rejects the request.
    """

    def __init__(
        self,
        connection: socket.socket | None = None,
        directory: Path | None = None,
        *,
        kubernetes_version: str = "",
        feature_gates: str = "",
    ) -> None:
        """Starts a cluster and returns when it is ready: `with Cluster(kubernetes_version="1.34") as cluster`.

        `feature_gates` is like "ImageVolume=true". The kubeconfig is written to `directory`, by default a temporary
        one. The fixture passes a `connection` to its fork server, which has its own version and gates.
        Raises ValueError for an unsupported version, and ClusterError for an unknown gate.
        """
        with contextlib.ExitStack() as stack:
            directory = directory or Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="skiff-cluster-")))
            if connection is not None:
                self._attach(connection, directory)
            else:
                server = stack.enter_context(contextlib.closing(ForkServer("", kubernetes_version, feature_gates)))
                try:
                    self._attach(stack.enter_context(server.connect()), directory)
                except (ClusterError, OSError) as error:
                    raise ClusterError(f"cannot start the cluster: {server.output() or repr(error)}") from None
            self._owned = stack.pop_all()

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _attach(self, connection: socket.socket, directory: Path) -> None:
        self._stream = connection.makefile("rb")
        self._connection = connection
        self._lock = threading.Lock()
        #: Outstanding responses: a call that is interrupted, as by Ctrl-C or a test's time limit, leaves one.
        self._unread = 0
        self._checks: list[operators.Check] = []
        self._numbers = itertools.count(1)
        greeting = self._stream.readline()
        if not greeting:
            raise ClusterError("the fork server has exited")
        credentials = json.loads(greeting)
        #: The URL of the apiserver.
        self.server: str = credentials["server"]
        #: The Kubernetes version whose API is served, such as "1.34".
        self.kubernetes_version: str = credentials["version"]
        #: The default namespace of all methods.
        self.namespace = "default"
        #: The path of a kubeconfig with cluster-admin permissions.
        self.kubeconfig = directory / "kubeconfig"
        self.kubeconfig.touch(0o600)
        self.kubeconfig.chmod(0o600)  # it may have existed
        self.kubeconfig.write_text(_kubeconfig(credentials))
        #: Certificate and key of a server on 127.0.0.1 or localhost, for webhooks in the test's process.
        self.tls_cert_file = directory / "tls.crt"
        self.tls_key_file = directory / "tls.key"
        self.tls_cert_file.write_text(credentials["server.crt"])
        self.tls_key_file.write_text(credentials["server.key"])
        #: The `caBundle` for the configuration of these webhooks.
        self.ca_bundle = _base64(credentials["ca.crt"])
        connection.settimeout(None)

    def close(self) -> None:
        """Shuts down the cluster."""
        self._stream.close()
        self._connection.close()
        self._owned.close()

    # Objects

    def apply(self, *manifests: str | Path | Obj) -> list[Obj]:
        """Applies manifests with server-side apply, and returns the stored objects.

        Each manifest is a dict, YAML or JSON text, or the path of a file or directory (searched recursively). On
        return, new CRDs are served and new Namespaces have their default ServiceAccount.
        """
        objects = [source for manifest in manifests for source in _read_manifest(manifest)]
        return self._call("apply", objects=objects, namespace=self.namespace)

    def create(self, manifest: str | Obj) -> Obj:
        """Creates one object from a dict, or from YAML or JSON text, and returns it.

        Raises ClusterError with the reason "AlreadyExists" if the name is taken.
        """
        return self._call("create", obj=manifest, namespace=self.namespace)

    def get(self, resource: str, namespace: str = "") -> Obj | None:
        """Returns an object, or None if it does not exist: `get("deployment/web")`."""
        return self._call("get", reference=resource, namespace=namespace or self.namespace)

    def list(self, resource: str, selector: str = "", namespace: str | None = None) -> list[Obj]:
        """Lists the objects that match a label selector: `list("pods", "app=web")`.

        `namespace=""` lists all namespaces.
        """
        namespace = self.namespace if namespace is None else namespace
        return self._call("list_objects", reference=resource, selector=selector, namespace=namespace)

    def read_subresource(self, resource: str, subresource: str, namespace: str = "") -> str:
        """Returns a subresource as text, such as "log" of "pod/web" or "proxy/" of "service/web".

        Returns "" if the object does not exist or its backend does not respond.
        """
        namespace = namespace or self.namespace
        return self._call("read_subresource", reference=resource, subresource=subresource, namespace=namespace)

    def is_allowed(self, user: str, verb: str, resource: str, namespace: str = "") -> bool:
        """Returns whether a user is authorized for a request, by a SubjectAccessReview.

        `user` is a name such as "system:serviceaccount:default:robot". `resource` is a plural with its API group, such
        as "pods" or "deployments.apps".
        """
        plural, _, group = resource.partition(".")
        attributes = {"verb": verb, "resource": plural, "group": group, "namespace": namespace or self.namespace}
        spec = {"user": user, "resourceAttributes": attributes}
        review = self.create({"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec})
        return bool(review["status"]["allowed"])

    def patch(self, resource: str, patch: Obj, subresource: str = "", namespace: str = "") -> Obj:
        """Applies a JSON merge patch (RFC 7396) to an object or its "status" or "scale", and returns the result."""
        namespace = namespace or self.namespace
        return self._call("patch", reference=resource, patch=patch, namespace=namespace, subresource=subresource)

    def delete(self, resource: str, namespace: str = "") -> None:
        """Deletes an object.

        With finalizers or a grace period it may still exist on return; use `wait(resource, "deleted")`.
        """
        self._call("delete", reference=resource, namespace=namespace or self.namespace)

    # Waiting

    def wait(
        self, resource: str, condition: str | Callable[[Obj], Any], timeout: float = WAIT_TIMEOUT, namespace: str = ""
    ) -> Obj | None:
        """Waits until an object meets a condition, and returns the object (None once it is deleted).

        `condition` is the type of a status condition such as "Available", or "deleted", or a predicate that takes the
        object. The object need not exist yet.

        Raises AssertionError with the object's last status after `timeout` seconds of real time. Raises an operator's
        error if one started by `run_operator` fails meanwhile.
        """
        deadline = time.monotonic() + timeout
        namespace = namespace or self.namespace
        obj = self.get(resource, namespace)
        while not _satisfies(obj, condition):
            for check in self._checks:
                check()
            remaining = deadline - time.monotonic()
            if remaining <= 0:
                status = json.dumps(obj.get("status"), indent=2) if obj else "there is no such object"
                if asyncio._get_running_loop():
                    status += "; this call blocked the test's event loop: use await cluster.async_.wait(…)"
                predicate = getattr(condition, "__name__", "the predicate")
                expected = condition if isinstance(condition, str) else f"accepted by {predicate}"
                raise AssertionError(f"{resource} is not {expected} after {timeout:g} s; its status: {status}")
            since = obj["metadata"]["resourceVersion"] if obj else ""
            step = min(remaining, WAIT_SLICE)
            obj = self._call("wait_for_change", reference=resource, namespace=namespace, since=since, timeout=step)
        return obj

    def wait_until_idle(self, timeout: float = IDLE_TIMEOUT) -> None:
        """Waits until controllers, scheduler and nodes have no work due, and no client has sent a request for 0.3 s.

        Call it before asserting that something has not happened. After `timeout` seconds, raises a ClusterError that
        names the busiest clients.
        """
        self._call("wait_until_idle", timeout=timeout)

    @property
    def async_(self) -> AsyncCluster:
        """The cluster's methods as coroutines, for async tests: `await cluster.async_.wait("pod/x", "Ready")`."""
        return AsyncCluster(self)

    # Time and nodes

    def advance_clock(self, **duration: float) -> None:
        """Advances the cluster's clock by the arguments of a `timedelta`: `advance_clock(hours=24)`.

        On return, the components have done all work that became due: CronJobs, TTLs, leases and back-offs. The clock
        of the test and its operators does not change, so their timers do not fire.
        """
        self._call("advance_clock", seconds=timedelta(**duration).total_seconds())

    def add_nodes(
        self, count: int, capacity: Mapping[str, str] | None = None, labels: Mapping[str, str] | None = None
    ) -> Sequence[str]:
        """Adds simulated nodes and returns their names. A new cluster has one node, "node-1".

        `capacity`, such as `{"cpu": "64", "nvidia.com/gpu": "8"}`, overrides the default of 8 CPUs, 32Gi and 110 pods.
        """
        taken = {node["metadata"]["name"] for node in self.list("nodes", namespace="")}
        free = (name for number in itertools.count(1) if (name := f"node-{number}") not in taken)
        names = [next(free) for _ in range(count)]
        self._call("add_nodes", names=names, capacity=dict(capacity or {}), labels=dict(labels or {}))
        return names

    def stop_node(self, name: str) -> None:
        """Simulates a node outage: heartbeats stop, and the node is NotReady after 50 s of the cluster's clock."""
        self._call("set_node_down", name=name, is_down=True)

    def start_node(self, name: str) -> None:
        """Ends an outage begun by `stop_node`. The node is Ready again after its next heartbeat, within 25 s."""
        self._call("set_node_down", name=name, is_down=False)

    def simulate_pods(
        self,
        selector: str = "",
        *,
        state: str | None = None,
        exit_after: float | None = None,
        crash_after: float | None = None,
        exit_code: int | None = None,
        ready_after: float | None = None,
        shutdown_delay: float | None = None,
        logs: str | None = None,
        commands: Mapping[str, str | int] | None = None,
        ports: Mapping[int, str | int] | None = None,
        cpu: str | None = None,
        memory: str | None = None,
    ) -> None:
        """Sets the behaviour of current and future pods that match a label selector, in all namespaces.

        Times are seconds of the cluster's clock. A later call overrides only the arguments that it passes.

        - `state`: "Running", "NotReady", "Pending" or "ImagePullBackOff"; or "Completed", "Failed" or "Evicted", which
          terminate the pod; or "CrashLoopBackOff" or "OOMKilled", after which the restartPolicy applies.
        - `exit_after`: how long containers run before they exit, in the last five states.
        - `crash_after`: short for `state="CrashLoopBackOff"` with `exit_after`.
        - `exit_code`: the exit code for "Failed" and "CrashLoopBackOff"; 1 by default.
        - `ready_after`: the time from each container start until the pod is ready.
        - `shutdown_delay`: the time from the pod's deletion until it is gone.
        - `logs`: the output of `kubectl logs`.
        - `commands`: maps `kubectl exec` commands, or patterns such as `cat *`, to their output or exit code.
        - `ports`: maps pod ports to a port on 127.0.0.1, or to the body returned for every HTTP request. Used by
          port-forward, the apiserver's proxies and webhooks.
        - `cpu`, `memory`: each pod's usage, such as "500m" and "64Mi", for the HPA and `kubectl top`.
        """
        if crash_after is not None:
            state = "CrashLoopBackOff"
            exit_after = crash_after
        arguments = {
            "state": state,
            "exit_after": exit_after,
            "exit_code": exit_code,
            "ready_after": ready_after,
            "shutdown_delay": shutdown_delay,
            "logs": logs,
            "commands": commands,
            "ports": ports,
            "cpu": cpu,
            "memory": memory,
        }
        behavior = {name: value for name, value in arguments.items() if value is not None}
        self._call("simulate_pods", selector=selector, behavior=behavior)

    # Operators

    @contextlib.contextmanager
    def run_operator(self, operator: Any, *args: Any, **kwargs: Any) -> Iterator[None]:
        """Runs an operator for the duration of a `with` block.

        `operator` is a coroutine function such as `kopf.operator` (run in a thread), a function (run in a forked
        process) or a command. Functions get `args` and `kwargs`. The operator finds the cluster by KUBECONFIG. If it
        fails, `wait` and the end of the block raise its error.
        """
        environment = {**os.environ, "KUBECONFIG": str(self.kubeconfig)}
        with operators.running(operator, args, kwargs, environment) as check:
            self._checks.append(check)
            try:
                yield
            finally:
                self._checks.remove(check)

    # Request recording and fault injection

    def recorded_requests(self) -> Sequence[RecordedRequest]:
        """Returns the API requests of external clients since the last call, oldest first.

        Requests of the cluster's components and of this object's methods are not recorded.
        """
        return [RecordedRequest(*fields) for fields in self._call("recorded_requests")]

    def inject_fault(
        self,
        verb: str = "",
        resource: str = "",
        *,
        code: int | None = None,
        delay: float = 0.0,
        times: int | None = None,
        user_agent: str = "",
    ) -> contextlib.ExitStack:
        """Makes matching API requests of external clients fail or respond slowly.

        The fault lasts for `times` requests, until the end of a `with` block, or until the end of the test.

        - `verb`: an API verb, or "write" for all that modify objects. Like the other filters, "" matches everything.
        - `resource`: such as "deployments" or "pods/status".
        - `user_agent`: a substring of the client's User-Agent.
        - `code`: the HTTP status, 503 by default; 0 drops the connection. Matching open watches are disconnected.
        - `delay`: seconds of real time before the response. Without `code`, the request then succeeds.
        """
        code = 503 if code is None and not delay else code
        number = next(self._numbers)
        filters = {"verb": verb, "resource": resource, "user_agent": user_agent}
        self._call("inject_fault", fault={**filters, "code": code, "delay": delay, "times": times, "number": number})
        cleanup = contextlib.ExitStack()
        cleanup.callback(self._call, "remove_fault", number=number)
        return cleanup

    def restart_apiserver(self) -> None:
        """Simulates an apiserver restart: drops all client connections and watches, then serves again at once."""
        self._call("restart_apiserver")

    @contextlib.contextmanager
    def chaos(self, seed: int | None = None) -> Iterator[None]:
        """Injects random errors, delays and disconnects into external clients' requests during a `with` block.

        A failed test's report shows the seed; pass it as `seed` to get the same sequence of faults.
        """
        self._call("chaos", seed=random.randrange(1_000_000) if seed is None else seed)
        try:
            yield
        finally:
            self._call("chaos", seed=None)

    # After a failure

    def diagnostics(self) -> str:
        """Returns recent Events and the components' warnings. The plugin adds them to a failed test's report."""
        return self._call("diagnostics")

    def _call(self, method: str, /, **arguments: Any) -> Any:
        with self._lock:
            self._connection.sendall(json.dumps([method, arguments]).encode() + b"\n")
            self._unread += 1
            while self._unread:
                line = self._stream.readline()
                self._unread -= 1
        if not line:
            raise ClusterError("the cluster has exited")
        response = json.loads(line)
        if "error" in response:
            raise ClusterError(response["error"], response["reason"], response["code"])
        return response["result"]


def _read_manifest(manifest: str | Path | Obj) -> list[tuple[str, str | Obj]]:
    """Returns (file name, content) pairs. A string is a path unless it contains a line break or begins with `{`."""
    if isinstance(manifest, dict):
        return [("", manifest)]
    if isinstance(manifest, str) and ("\n" in manifest or manifest.lstrip().startswith("{")):
        return [("", manifest)]
    path = Path(manifest)
    files = sorted(file for file in path.rglob("*") if file.suffix in (".yaml", ".yml", ".json"))
    return [(str(file), file.read_text()) for file in (files if path.is_dir() else [path])]


def _satisfies(obj: Obj | None, condition: str | Callable[[Obj], Any]) -> bool:
    if condition == "deleted":
        return obj is None
    return obj is not None and (is_met(obj, condition) if isinstance(condition, str) else bool(condition(obj)))


def is_met(obj: Obj, name: str, value: str = "true") -> bool:
    """Evaluates a condition like `kubectl wait --for=condition=NAME=VALUE`, ignoring a status of an older
    generation.
    """
    status = obj.get("status") or {}
    for condition in status.get("conditions") or ():
        if str(condition.get("type", "")).lower() == name.lower():
            seen = condition.get("observedGeneration") or status.get("observedGeneration")
            is_old = seen is not None and seen < obj["metadata"].get("generation", 0)
            return not is_old and str(condition.get("status", "")).lower() == value.lower()
    return False


def _kubeconfig(credentials: Mapping[str, str]) -> str:
    """As JSON, which every YAML parser reads. Our other packages cannot be imported in other people's tests."""
    cluster = {"server": credentials["server"], "certificate-authority-data": _base64(credentials["ca.crt"])}
    user = {
        "client-certificate-data": _base64(credentials["admin.crt"]),
        "client-key-data": _base64(credentials["admin.key"]),
    }
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "admin", "user": user}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin", "namespace": "default"}}],
        "current-context": "test",
    }
    return json.dumps(config, indent=1)


def _base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
