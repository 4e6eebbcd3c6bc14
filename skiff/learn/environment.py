"""Runs a lesson in a cluster: sets up a dedicated namespace, runs commands in it, and cleans up."""

import asyncio
import atexit
import copy
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from os import environ, pathsep
from pathlib import Path
from typing import Any

import click

from apimachinery.errors import StatusError
from kubeclient import exec_credentials
from kubeclient.kubeconfig import KubeConfig
from kubeclient.object_client import InvalidRequestError, ObjectClient
from skiff.learn.lesson import InvalidLessonError, Lesson
from skiff.testing.cluster import Cluster, ClusterError, Obj
from skiff.testing.rbac import Permission

#: Creates the ServiceAccount for third-party lessons, with admin permissions in one namespace.
UNTRUSTED_LESSON_RBAC = Path(__file__).with_name("stranger.yaml")
REMOVAL_SECONDS = 120
#: How long a lesson test waits for a cluster with real containers before checking it.
SETTLE_SECONDS = 5


class LessonError(ClusterError, ValueError):
    """A cluster request failed during a lesson; skiffctl prints the message."""


class KubeconfigCluster(Cluster):
    """A cluster accessed by kubeconfig, with the `skiff.testing` methods that work against any apiserver."""

    def __init__(self, kubeconfig: Obj, namespace: str) -> None:
        """Creates a client for the kubeconfig's cluster that works in `namespace`, and sets that namespace in the
        current context.
        """
        config = KubeConfig.from_document(
            kubeconfig, Path("kubeconfig"), run_exec_plugin=exec_credentials.run_exec_plugin
        )
        self.document = copy.deepcopy(kubeconfig)
        self.context(self.document)["namespace"] = self.namespace = namespace
        self._checks = []
        self._runner = asyncio.Runner()
        self._client = exec_credentials.ExecAuthClient(config, "skiffctl-learn")
        self._objects = ObjectClient(self._client, "skiffctl-learn")
        atexit.register(self.close)

    def close(self) -> None:
        """Closes the connections; the cluster keeps running."""
        self._runner.run(self._client.close())
        self._runner.close()

    @staticmethod
    def context(kubeconfig: Obj) -> Obj:
        """Returns the kubeconfig's current context."""
        matching = (
            entry["context"] for entry in kubeconfig["contexts"] if entry["name"] == kubeconfig["current-context"]
        )
        return next(matching)

    def permissions(self, status: str = "") -> Sequence[Permission]:
        """Returns nothing: only test clusters record RBAC usage."""
        return []

    def _call(self, method: str, /, **arguments: Any) -> Any:
        call = getattr(self._objects, method, None)
        if call is None:
            raise LessonError(f"{method}: only supported by test clusters")
        try:
            return self._runner.run(call(**arguments))
        except StatusError as error:
            raise LessonError(error.message, error.reason, error.code) from None
        except (InvalidRequestError, TimeoutError) as error:
            raise LessonError(str(error) or type(error).__name__) from None

    def restricted_client(self) -> "KubeconfigCluster":
        """Returns a client with a one-hour token of the ServiceAccount for untrusted lessons."""
        path = f"/api/v1/namespaces/{self.namespace}/serviceaccounts/stranger/token"
        response = self._runner.run(self._client.create(path, {"spec": {"expirationSeconds": 3600}}))
        users = [{"name": "stranger", "user": {"token": response["status"]["token"]}}]
        kubeconfig = {**copy.deepcopy(self.document), "users": users}
        self.context(kubeconfig)["user"] = "stranger"
        return KubeconfigCluster(kubeconfig, self.namespace)


class LessonEnvironment:
    """A lesson's namespace and credentials. An untrusted lesson has permissions only in that namespace."""

    def __init__(self, lesson: Lesson, kubeconfig: Obj, is_trusted: bool) -> None:
        self.lesson = lesson
        self.namespace = f"learn-{lesson.directory.name}"
        #: A client with the learner's permissions.
        self.learner_client = KubeconfigCluster(kubeconfig, self.namespace)
        self._is_trusted = is_trusted

    @property
    def cluster(self) -> KubeconfigCluster:
        """The client that the lesson may use. An untrusted lesson gets a new token each time, since deleting the
        namespace invalidates it.
        """
        return self.learner_client if self._is_trusted else self.learner_client.restricted_client()

    def create_namespace(self) -> None:
        # Pods that violate `baseline` could take over their node, and so the cluster.
        labels = {} if self._is_trusted else {"pod-security.kubernetes.io/enforce": "baseline"}
        metadata = {"name": self.namespace, "labels": labels}
        self.learner_client.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})

    def open(self) -> None:
        """Creates the namespace and runs the lesson's setup."""
        self.create_namespace()
        if not self._is_trusted:
            self.learner_client.apply(UNTRUSTED_LESSON_RBAC)
        if (objects := self.lesson.directory / "scene.yaml").exists():
            self.cluster.apply(objects)
        if (commands := self.lesson.directory / "scene.sh").exists():
            self.run_commands(commands.read_text())

    def run_commands(self, commands: str) -> None:
        """Runs shell commands against the lesson's namespace. Uses skiffctl if kubectl is not installed."""
        with tempfile.TemporaryDirectory() as name:
            directory = Path(name)
            (directory / "kubeconfig").write_text(json.dumps(self.cluster.document))
            (directory / "kubectl").write_text(f'#!/bin/sh\nexec {sys.executable} -P -m skiff.ctl "$@"\n')
            (directory / "kubectl").chmod(0o700)
            path = pathsep.join((environ["PATH"], name, str(Path(sys.executable).parent)))  # the last one has `skiff`
            variables = {"KUBECONFIG": f"{directory}/kubeconfig", "PATH": path}
            command = ["sh", "-ec", commands]
            result = subprocess.run(
                command, cwd=directory, env={**environ, **variables}, capture_output=True, text=True
            )
        if result.returncode:
            raise InvalidLessonError(
                f"{self.namespace}: a command has failed: {result.stderr.strip() or result.stdout.strip()}"
            )

    def close(self, strict: bool = False) -> None:
        """Runs the lesson's cleanup commands, deletes its namespace, and waits until it is gone."""
        exists = self.learner_client.get(namespace := f"namespace/{self.namespace}")
        # An untrusted lesson's permissions were deleted with the namespace.
        if (exists or self._is_trusted) and (commands := self.lesson.commands("Tidy up")):
            try:
                self.run_commands(commands)
            except InvalidLessonError as error:  # a learner without that permission must still be able to quit
                if strict:
                    raise
                click.echo(f"Warning: cleanup may be incomplete in {error}", err=True)
        if exists:
            self.learner_client.delete(namespace)
            self.learner_client.wait(namespace, "deleted", REMOVAL_SECONDS)

    def self_test(self, test_cluster: Cluster | None) -> None:
        """Tests a lesson. Raises `InvalidLessonError` if its check passes right after setup, or fails after the
        solution.

        The clock of `test_cluster`, if given, is advanced instead of sleeping.
        """

        def let_time_pass(seconds: int) -> None:
            if test_cluster is None:
                time.sleep(seconds + SETTLE_SECONDS)
            else:
                test_cluster.wait_until_idle()
                test_cluster.advance_clock(seconds=seconds)

        self.open()
        let_time_pass(0)
        if not self.lesson.run_check(self.cluster)[1]:
            raise InvalidLessonError(f"{self.namespace}: the check passes before the solution is applied")
        self.run_commands(self.lesson.commands("Solution"))
        for seconds in (0, 20, 100):  # the last one for back-offs, and what controllers do every minute
            let_time_pass(seconds)
            if not (missing := self.lesson.run_check(self.cluster)[1]):
                return self.close(strict=True)
        raise InvalidLessonError(f"{self.namespace}: the check does not accept the solution: {missing[0]}")
