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
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Any, NamedTuple

from skiff.testing import operators

Obj = dict[str, Any]
#: How long `wait` waits by default.
WAIT_SECONDS = 30.0
#: Large clusters may need long for their work.
SETTLE_SECONDS = 120.0
#: `wait` asks the cluster again after this time, so that other threads can use the connection.
LOOK_SECONDS = 0.5


class ClusterError(Exception):
    """The cluster rejected a request. `reason` is the API's, such as NotFound or Invalid."""

    def __init__(self, message: str, reason: str = "", code: int = 0) -> None:
        super().__init__(message)
        self.reason = reason
        self.code = code


class ClientRequest(NamedTuple):
    """A recorded API request. `resource` is like `deployments.apps` or `pods/status`; `client` is the user agent."""

    client: str
    verb: str
    resource: str
    namespace: str
    name: str
    #: The HTTP status of the answer; 0 if there was none.
    code: int
    #: Whether it has changed something in the cluster.
    changed: bool

    @property
    def is_write(self) -> bool:
        return self.verb not in ("get", "list", "watch")


class AsyncCalls:
    """All methods of the cluster as coroutines. Each runs in a thread, so that the event loop goes on."""

    def __init__(self, cluster: "Cluster") -> None:
        self._cluster = cluster

    def __getattr__(self, name: str) -> Callable[..., Awaitable[Any]]:
        return functools.partial(asyncio.to_thread, getattr(self._cluster, name))


class Cluster:
    """A test cluster with a synchronous API.

    Objects are dicts, addressed as `kind/name` with any kind name that kubectl accepts. All methods raise ClusterError
    if the cluster rejects the request.
    """

    def __init__(self, connection: socket.socket, folder: Path) -> None:
        """Returns when the cluster is ready. Its kubeconfig is written to `folder`."""
        self._stream = connection.makefile("rb")
        self._connection = connection
        self._lock = threading.Lock()
        #: Answers that are yet to come: a call that is interrupted, as by Ctrl-C or a test's time limit, leaves one.
        self._unread = 0
        self._checks: list[operators.Check] = []
        self._numbers = itertools.count(1)
        greeting = self._stream.readline()
        if not greeting:
            raise ClusterError("the process that makes clusters has ended")
        place = json.loads(greeting)
        #: The URL of the API.
        self.server: str = place["server"]
        #: The namespace of objects that name none.
        self.namespace = "default"
        #: For all clients and commands; its user has all rights.
        self.kubeconfig = folder / "kubeconfig"
        self.kubeconfig.touch(0o600)
        self.kubeconfig.chmod(0o600)  # it may have existed
        self.kubeconfig.write_text(_kubeconfig(place))
        #: Certificate and key of a server on 127.0.0.1 or localhost, for webhooks in the test's process.
        self.certificate = folder / "tls.crt"
        self.key = folder / "tls.key"
        self.certificate.write_text(place["server.crt"])
        self.key.write_text(place["server.key"])
        #: The `caBundle` for the configuration of these webhooks.
        self.ca_bundle = _base64(place["ca.crt"])
        connection.settimeout(None)

    def close(self) -> None:
        """Shuts down the cluster."""
        self._stream.close()
        self._connection.close()

    # Objects

    def apply(self, *what: str | Path | Obj) -> list[Obj]:
        """Applies objects from files, folders, text (YAML or JSON) or dicts (server-side apply). Returns the results.

        When this returns, a new custom kind is served, and a new Namespace has its ServiceAccount.
        """
        objects = [named for one in what for named in _read(one)]
        return self._call("apply", objects=objects, namespace=self.namespace)

    def create(self, what: str | Obj) -> Obj:
        """Creates one object from text or a dict. Raises ClusterError if the name is taken."""
        return self._call("create", obj=what, namespace=self.namespace)

    def get(self, what: str, namespace: str = "") -> Obj | None:
        """Returns an object, or None if it does not exist: `get("deployment/web")`."""
        return self._call("get", what=what, namespace=namespace or self.namespace)

    def list(self, what: str, labels: str = "", namespace: str | None = None) -> list[Obj]:
        """Lists objects by label selector: `list("pods", "app=web")`. `namespace=""` means all namespaces."""
        where = self.namespace if namespace is None else namespace
        return self._call("find_all", what=what, labels=labels, namespace=where)

    def read(self, what: str, subresource: str, namespace: str = "") -> str:
        """Returns a subresource as text: `read("pod/x", "log")`, or `read("service/web", "proxy/")` for a Service's
        page.

        Returns "" if the object does not exist or nothing responds.
        """
        return self._call("read", what=what, subresource=subresource, namespace=namespace or self.namespace)

    def allows(self, user: str, verb: str, what: str, namespace: str = "") -> bool:
        """Whether a user may do this, for example `allows("system:serviceaccount:default:robot", "list", "pods")`."""
        resource, _, group = what.partition(".")
        attributes = {"verb": verb, "resource": resource, "group": group, "namespace": namespace or self.namespace}
        review = {"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview"}
        return bool(
            self.create({**review, "spec": {"user": user, "resourceAttributes": attributes}})["status"]["allowed"]
        )

    def patch(self, what: str, change: Obj, subresource: str = "", namespace: str = "") -> Obj:
        """Merge `change` into an object (RFC 7396), or into its `status` or `scale`."""
        where = namespace or self.namespace
        return self._call("patch", what=what, change=change, namespace=where, subresource=subresource)

    def delete(self, what: str, namespace: str = "") -> None:
        """Deletes an object. With finalizers or dependents it may still exist on return; use `wait` with "deleted"."""
        self._call("delete", what=what, namespace=namespace or self.namespace)

    # Waiting

    def wait(
        self, what: str, wish: str | Callable[[Obj], Any], seconds: float = WAIT_SECONDS, namespace: str = ""
    ) -> Obj | None:
        """Waits until a condition of the object is true (`"Available"`), the object is `"deleted"`, or the function
        `wish` returns true for it.

        The object need not exist yet. Returns it. Raises AssertionError with its last status after `seconds`.
        """
        end = time.monotonic() + seconds
        where = namespace or self.namespace
        found = self.get(what, where)
        while not _holds(wish, found):
            for check in self._checks:
                check()
            left = end - time.monotonic()
            if left <= 0:
                status = json.dumps((found or {}).get("status"), indent=2) if found else "there is no such object"
                if asyncio._get_running_loop():
                    status += "; this test's event loop stood still meanwhile: await cluster.async_.wait(…) lets it run"
                name = wish if isinstance(wish, str) else f"what {getattr(wish, '__name__', 'the test')} wants"
                raise AssertionError(f"{what} is not {name} after {seconds:g} s; its status: {status}")
            since = found["metadata"]["resourceVersion"] if found else ""
            seconds_now = min(left, LOOK_SECONDS)
            found = self._call("changed", what=what, namespace=where, since=since, seconds=seconds_now)
        return found

    def settle(self, seconds: float = SETTLE_SECONDS) -> None:
        """Waits until controllers, scheduler and nodes have nothing left to do at this moment, and operators have asked
        for nothing during 0.3 s.

        Raises ClusterError after `seconds`, which names those who keep the cluster busy.
        """
        self._call("settle", seconds=seconds)

    @property
    def async_(self) -> AsyncCalls:
        """The cluster's methods as coroutines, for async tests: `await cluster.async_.wait("pod/x", "Ready")`."""
        return AsyncCalls(self)

    # Time and nodes

    def advance(self, **duration: float) -> None:
        """Advances the cluster's clock, for example `advance(hours=24)`; takes the arguments of `timedelta`.

        On return, the services have done everything that was due in that time.
        """
        self._call("advance", seconds=timedelta(**duration).total_seconds())

    def nodes(self, count: int, capacity: Mapping[str, str] | None = None, **labels: str) -> Sequence[str]:
        """Adds nodes and returns their names; `capacity` such as `{"cpu": "64", "nvidia.com/gpu": "8"}`."""
        taken = {node["metadata"]["name"] for node in self.list("nodes", namespace="")}
        free = (name for number in range(1, count + len(taken) + 1) if (name := f"node-{number}") not in taken)
        names = [next(free) for _ in range(count)]
        self._call("add_nodes", names=names, capacity=dict(capacity or {}), labels=labels)
        return names

    def silence(self, node: str, is_silent: bool = True) -> None:
        """Plays a power cut: the node stops reporting, and is NotReady after 50 s of the cluster's clock."""
        self._call("silence_node", name=node, is_silent=is_silent)

    def play(
        self,
        labels: str = "",
        *,
        fate: str | None = None,
        after: float | None = None,
        crash_after: float | None = None,
        exit_code: int | None = None,
        ready_after: float | None = None,
        end_after: float | None = None,
        logs: str | None = None,
        commands: Mapping[str, str | int] | None = None,
        ports: Mapping[int, str | int] | None = None,
        cpu: str | None = None,
        memory: str | None = None,
    ) -> None:
        """Says what pods with these labels do, for example `play("app=db", crash_after=5, exit_code=1)`.

        All times are seconds of the cluster's clock. `fate` is Running, NotReady, ImagePullBackOff or Pending, or ends
        the containers when they have run for `after` seconds: Completed, Failed or Evicted with the whole pod,
        CrashLoopBackOff or OOMKilled as the pod's restartPolicy says. `crash_after=5` is short for
        `fate="CrashLoopBackOff", after=5`. Pods are ready `ready_after` seconds after each start, and gone `end_after`
        seconds after their deletion.

        `logs` is what `kubectl logs` shows. `commands` has answers for `kubectl exec`: commands, also as patterns such
        as `cat *`, with their output or exit code.

        `ports` has the ports of the pod, for port-forward, proxies and webhooks: each with the port on 127.0.0.1 where
        a server of the test listens, or with a text that answers all HTTP requests. `cpu` and `memory` are what each
        pod uses, such as "500m" and "64Mi", for autoscalers and `kubectl top`.

        What a later call says takes precedence; what it leaves out stays. Pods that run already follow, too.
        """
        if crash_after is not None:
            fate = "CrashLoopBackOff"
            after = crash_after
        said = {
            "fate": fate,
            "after": after,
            "exit_code": exit_code,
            "ready_after": ready_after,
            "end_after": end_after,
            "logs": logs,
            "commands": commands,
            "ports": ports,
            "cpu": cpu,
            "memory": memory,
        }
        self._call("play", labels=labels, script={name: value for name, value in said.items() if value is not None})

    # Operators

    @contextlib.contextmanager
    def running(self, what: Any, *arguments: Any, **named: Any) -> Iterator[None]:
        """Runs an operator while the test runs: a coroutine function such as `kopf.operator`, a function, or a command.

        It finds this cluster by KUBECONFIG, and is stopped at the end of the `with`. If it fails before that, `wait`
        and the end of the `with` raise its error.
        """
        environment = {**os.environ, "KUBECONFIG": str(self.kubeconfig)}
        with operators.running(what, arguments, named, environment) as check:
            self._checks.append(check)
            try:
                yield
            finally:
                self._checks.remove(check)

    # What clients ask

    def requests(self) -> Sequence[ClientRequest]:
        """Returns the API requests served since the last call, from operators and commands, also within the test's
        process.

        Requests by the cluster's components and by this object are excluded.
        """
        return [ClientRequest(*one) for one in self._call("requests")]

    def refuse(
        self,
        verb: str = "",
        resource: str = "",
        *,
        code: int | None = None,
        seconds: float = 0.0,
        times: int | None = None,
        client: str = "",
    ) -> contextlib.ExitStack:
        """Refuses requests of clients: the next ones (`times`), until the end of a `with`, or of the test.

            cluster.refuse("update", "deployments", code=409, times=2)
            with cluster.refuse("write", client="kopf"):

        `verb` is one of the API's, or "write" for all that change something; `client` is a part of the user agent.
        `code` is the answer, 503 by default; with 0, the connection breaks. Refused watches lose their connections,
        too. With `seconds` the answer takes longer; without `code` it is then the usual one.
        """
        code = 503 if code is None and not seconds else code
        number = next(self._numbers)
        said = {"verb": verb, "resource": resource, "client": client, "code": code, "seconds": seconds, "times": times}
        self._call("refuse", trouble={**said, "number": number})
        end = contextlib.ExitStack()
        end.callback(self._call, "accept", number=number)
        return end

    def kill(self, what: str = "apiserver") -> None:
        """Simulates an apiserver restart: all client connections and watches break, and it serves again at once."""
        self._call("kill", what=what)

    @contextlib.contextmanager
    def chaos(self, seed: int | None = None) -> Iterator[None]:
        """Refuses, delays and breaks off requests of clients at random. A failed test's report has the seed."""
        self._call("chaos", seed=random.randrange(1_000_000) if seed is None else seed)
        try:
            yield
        finally:
            self._call("chaos", seed=None)

    # After a failure

    def report(self) -> str:
        """Returns recent events and the components' warnings, to debug a failed test."""
        return self._call("report")

    def _call(self, method: str, /, **arguments: Any) -> Any:
        with self._lock:
            self._connection.sendall(json.dumps([method, arguments]).encode() + b"\n")
            self._unread += 1
            while self._unread:
                line = self._stream.readline()
                self._unread -= 1
        if not line:
            raise ClusterError("the cluster has ended")
        answer = json.loads(line)
        if "refused" in answer:
            raise ClusterError(answer["refused"], answer["reason"], answer["code"])
        return answer["answer"]


def _read(what: str | Path | Obj) -> list[tuple[str, str | Obj]]:
    """With the names of files. `what` is a path unless it contains a line break or begins with `{`."""
    if isinstance(what, dict) or (isinstance(what, str) and ("\n" in what or what.lstrip().startswith("{"))):
        return [("", what)]
    path = Path(what)
    below = sorted(file for file in path.rglob("*") if file.suffix in (".yaml", ".yml", ".json"))
    return [(str(file), file.read_text()) for file in (below if path.is_dir() else [path])]


def _holds(wish: str | Callable[[Obj], Any], obj: Obj | None) -> bool:
    if wish == "deleted":
        return obj is None
    return obj is not None and (is_met(obj, wish) if isinstance(wish, str) else bool(wish(obj)))


def is_met(obj: Obj, name: str, value: str = "true") -> bool:
    """Evaluates a condition like `kubectl wait --for=condition=NAME=VALUE`, ignoring a status of an older
    generation.
    """
    status = obj.get("status") or {}
    for one in status.get("conditions") or ():
        if str(one.get("type", "")).lower() == name.lower():
            seen = one.get("observedGeneration") or status.get("observedGeneration")
            is_old = seen is not None and seen < obj["metadata"].get("generation", 0)
            return not is_old and str(one.get("status", "")).lower() == value.lower()
    return False


def _kubeconfig(place: Mapping[str, str]) -> str:
    """As JSON, which every YAML parser reads. Our other packages cannot be imported in other people's tests."""
    cluster = {"server": place["server"], "certificate-authority-data": _base64(place["ca.crt"])}
    user = {"client-certificate-data": _base64(place["admin.crt"]), "client-key-data": _base64(place["admin.key"])}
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
