"""Applies and removes the objects of a Compose project. Methods raise CommandError or the client's errors."""

import asyncio
import copy
import hashlib
import json
from collections.abc import Callable, Collection, Mapping, Sequence

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from component_base.clock import SystemClock
from diagnostics.client import Reader, resource_path
from diagnostics.why import diagnose, format_diagnosis
from kubeclient.rest import APPLY_PATCH, RestClient
from skiff.compose.containers import readiness_probe
from skiff.compose.documents import KINDS, PROJECT_LABEL, SERVICE_LABEL, Document
from skiff.compose.project import Project
from skiff.errors import CommandError
from skiff.testing.cluster import is_met

#: A pod annotation that changes with the pod's manifest, image, secrets and configs, so that it is replaced.
REVISION = "skiff.dev/compose-revision"
WORKLOADS = ("Deployment", "Job")
POLL_SECONDS = 0.3
#: A container without a health check is Ready for a moment even if it crashes at once.
SETTLE_SECONDS = 2.0
PROGRESS_SECONDS = 15.0
#: A service may crash a few times while its database starts.
MAX_RESTARTS = 3
_FATAL_REASONS = ("ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "CreateContainerError")
_APPLY = {"fieldManager": "skiff-compose", "force": "true", "fieldValidation": "Strict"}


class Deployer:
    """Manages one project in one cluster."""

    def __init__(self, client: RestClient, project: Project, timeout: float, report: Callable[[str], None]) -> None:
        """`timeout` is in seconds, for each service."""
        self._client = client
        self._project = project
        self._timeout = timeout
        self._report = report
        self._clock = SystemClock()

    async def namespace_exists(self) -> bool:
        """Fails if the namespace is not this project's."""
        name = self._project.namespace
        namespace = await self._client.find(f"/api/v1/namespaces/{name}")
        if namespace and namespace["metadata"].get("labels", {}).get(PROJECT_LABEL) != self._project.label:
            raise CommandError(f"namespace {name} does not belong to this project; choose another --project-name")
        return namespace is not None

    async def validate(self, documents: Sequence[Document]) -> None:
        """Has the apiserver check all objects in a dry run. Fails if one would replace an object of somebody else."""
        # A dry run needs an existing namespace.
        namespace = self._project.namespace if await self.namespace_exists() else "default"
        for document in documents[1:]:
            existing = await self._client.find(document.path)
            if existing and PROJECT_LABEL not in existing["metadata"].get("labels", {}):
                self._project.errors.append(f"{document.kind} {document.name} exists, but is not from this project")
            manifest = {**document.manifest, "metadata": {**document.manifest["metadata"], "namespace": namespace}}
            options = {"dryRun": "All", "fieldValidation": "Strict"}
            try:
                await self._client.create(resource_path(document.kind, namespace), manifest, options)
            except StatusError as error:
                # Objects are validated before their name is checked, and the quota may count this one twice.
                if error.code != 409 and "exceeded quota" not in error.message:
                    self._project.errors.append(error.message)
        self._project.require_supported()

    async def apply(self, documents: Sequence[Document], image_ids: Mapping[str, str]) -> None:
        """Brings the cluster in line with the documents, in the order of depends_on, and waits for all services."""
        await self.remove(keep={document.path for document in documents})
        versions = {}
        for document in sorted(documents, key=lambda document: KINDS.index(document.kind)):
            # The user may have expanded a volume.
            is_kept = document.kind == "PersistentVolumeClaim" and await self._client.find(document.path)
            if document.kind not in WORKLOADS and not is_kept:
                stored = await self._client.patch(document.path, document.manifest, APPLY_PATCH, _APPLY)
                versions[document.kind, document.name] = stored["metadata"]["resourceVersion"]
        workloads = {document.service: document for document in documents if document.kind in WORKLOADS}
        revisions: dict[str, str] = {}
        for name in self._project.start_order():
            document = workloads[name]
            template = document.manifest["spec"]["template"]
            inputs = [document.manifest if document.kind == "Job" else template, _file_versions(template, versions)]
            inputs.append(image_ids.get(self._project.image(name)))
            for other, dependency in self._project.dependencies(name).items():
                await self._wait(workloads[other], revisions[other], dependency["condition"])
                if dependency.get("restart"):
                    inputs.append(revisions[other])
            revisions[name] = hashlib.sha256(json.dumps(inputs, sort_keys=True).encode()).hexdigest()[:16]
            await self._apply_workload(document, revisions[name])
        for name, revision in revisions.items():
            await self._wait(workloads[name], revision, "service_healthy")
        await asyncio.sleep(SETTLE_SECONDS)
        for name, revision in revisions.items():
            self._report(f"{name} {await self._wait(workloads[name], revision, 'service_healthy')}")

    async def _apply_workload(self, document: Document, revision: str) -> None:
        manifest = copy.deepcopy(document.manifest)
        manifest["spec"]["template"]["metadata"].setdefault("annotations", {})[REVISION] = revision
        existing = await self._client.find(document.path)
        if existing is None or _revision(existing["spec"]["template"]) != revision or is_met(existing, "Failed"):
            self._report(f"{'restarting' if existing else 'starting'} {document.service}")
            if existing and document.kind == "Job":  # its template is immutable
                await self._delete([document.path])
        else:
            for pod in await self._pods(document, revision):
                if _has_failed(pod):  # try again now, not after the back-off
                    await self._client.delete(f"{self._pods_path}/{pod['metadata']['name']}")
        await self._client.patch(document.path, manifest, APPLY_PATCH, _APPLY)

    @property
    def _pods_path(self) -> str:
        return f"/api/v1/namespaces/{self._project.namespace}/pods"

    async def _pods(self, document: Document, revision: str) -> list[Obj]:
        pods = await self._client.get(self._pods_path, {"labelSelector": f"{SERVICE_LABEL}={document.name}"})
        return [
            pod for pod in pods["items"] if _revision(pod) == revision and "deletionTimestamp" not in pod["metadata"]
        ]

    async def _wait(self, document: Document, revision: str, condition: str) -> str:
        """Waits for a condition of depends_on, and returns the service's state. Fails with the output of `why`."""
        start = reported = stable_at = self._clock.monotonic()
        while True:
            workload = await self._client.get(document.path)
            pods = await self._pods(document, revision)
            if is_met(workload, "Complete"):
                return "has completed"
            count = workload["spec"].get("replicas", workload["spec"].get("parallelism"))
            now = self._clock.monotonic()
            if sum(_meets(pod, condition) for pod in pods) < count:
                stable_at = now + (SETTLE_SECONDS if any(map(_has_restarted, pods)) else 0)
            elif now >= stable_at:
                return "is healthy" if readiness_probe(self._project.services[document.service]) else "is running"
            has_failed = is_met(workload, "Failed") or any(map(_has_failed, pods))
            if has_failed or now - start > self._timeout:
                diagnosis = await diagnose(Reader(self._client), workload, self._clock.now(), probe=False)
                problem = "has failed" if has_failed else f"is not ready after {self._timeout:g} s"
                raise CommandError(f"service {document.service} {problem}.\n{format_diagnosis(diagnosis)}")
            if now - reported > PROGRESS_SECONDS:
                self._report(f"waiting for {document.service}")
                reported = now
            await asyncio.sleep(POLL_SECONDS)

    async def owned_paths(self, kind: str) -> list[str]:
        """Returns the API paths of the project's objects of a kind."""
        path = resource_path(kind, self._project.namespace)
        listing = await self._client.get(path, {"labelSelector": f"{PROJECT_LABEL}={self._project.label}"})
        return [f"{path}/{item['metadata']['name']}" for item in listing["items"]]

    async def remove(self, keep: Collection[str] = (), volumes: bool = False) -> None:
        """Deletes the project's objects except the paths in `keep`. The namespace stays: it may hold other objects."""
        claims = ["PersistentVolumeClaim"] if volumes else []
        for kinds in (WORKLOADS, ("Service", "NetworkPolicy", "ConfigMap", "Secret", *claims)):
            paths = [path for kind in kinds for path in await self.owned_paths(kind) if path not in keep]
            for path in paths:
                self._report(f"deleting {'/'.join(path.split('/')[-2:])}")
            await self._delete(paths)

    async def _delete(self, paths: Sequence[str]) -> None:
        """Deletes objects, and waits until they and their pods are gone."""
        for path in paths:
            with tolerate(404):
                await self._client.delete(path, {"propagationPolicy": "Foreground"})
        deadline = self._clock.monotonic() + self._timeout
        for path in paths:
            while await self._client.find(path):
                if self._clock.monotonic() > deadline:
                    raise CommandError(f"{path} still exists after {self._timeout:g} s; see `skiffctl why`")
                await asyncio.sleep(POLL_SECONDS)


def _file_versions(template: Obj, versions: Mapping[tuple[str, str], str]) -> list[str]:
    """Returns the resourceVersions of a pod's Secrets and ConfigMaps. A hash would let readers guess a password."""
    volumes = template["spec"].get("volumes", ())
    secrets = [versions["Secret", volume["secret"]["secretName"]] for volume in volumes if "secret" in volume]
    return secrets + [versions["ConfigMap", volume["configMap"]["name"]] for volume in volumes if "configMap" in volume]


def _revision(pod: Obj) -> str:
    return str(pod["metadata"].get("annotations", {}).get(REVISION, ""))


def _meets(pod: Obj, condition: str) -> bool:
    if condition == "service_started":
        return bool(pod["status"].get("phase") == "Running")
    return condition == "service_healthy" and is_met(pod, "Ready")


def _has_restarted(pod: Obj) -> bool:
    statuses = pod["status"].get("containerStatuses", ())
    return any(status["restartCount"] or "terminated" in status["state"] for status in statuses)


def _has_failed(pod: Obj) -> bool:
    for status in (*pod["status"].get("initContainerStatuses", ()), *pod["status"].get("containerStatuses", ())):
        reason = status["state"].get("waiting", {}).get("reason")
        if reason in _FATAL_REASONS or (reason == "CrashLoopBackOff" and status["restartCount"] >= MAX_RESTARTS):
            return True
    return False
