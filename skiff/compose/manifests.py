"""Converts a Compose project to Kubernetes manifests. No I/O."""

from apimachinery import Obj
from skiff.compose import containers, networking, supported_keys
from skiff.compose.containers import compact
from skiff.compose.documents import Document, new_object
from skiff.compose.project import Project, object_name
from skiff.compose.storage import PodStorage


def convert(project: Project) -> list[Document]:
    """Returns the project's objects, the Namespace first. Raises CommandError with all keys that cannot be honoured."""
    supported_keys.check(project)
    documents = [Document(new_object(project, "Namespace", project.namespace), "Holds all objects of the project.")]
    for name in project.services:
        _check_dependencies(project, name)
        if not project.services[name].get("build", {}).get("context", "/").startswith("/"):
            project.errors.append(f"services.{name}.build.context: only a local directory is supported; clone it first")
        spec = containers.pod_spec(project, name)
        spec["containers"][0] |= compact(ports=networking.container_ports(project, name))
        storage = PodStorage(project, name, spec)
        storage.convert()
        documents += [*storage.documents, _workload(project, name, spec)]
        documents += [*networking.services(project, name), *networking.network_policies(project, name)]
    unique: dict[str, Document] = {}
    for document in documents:
        if unique.setdefault(document.path, document) != document:
            project.errors.append(f"two names would both become the {document.kind} {document.name}; rename one")
    project.require_supported()
    return list(unique.values())


def _check_dependencies(project: Project, name: str) -> None:
    for other, dependency in project.dependencies(name).items():
        if dependency["condition"] == "service_healthy" and not containers.readiness_probe(project.services[other]):
            reason = "Kubernetes ignores an image's HEALTHCHECK"
            project.errors.append(f"services.{name}.depends_on: {other} needs a healthcheck.test, since {reason}")


def _workload(project: Project, name: str, pod: Obj) -> Document:
    service = project.services[name]
    annotations = service.get("labels", {}) | service.get("annotations", {})
    template = {"metadata": compact(labels=networking.selector(name), annotations=annotations), "spec": pod}
    replicas = service.get("deploy", {}).get("replicas", service.get("scale", 1))
    policy, _, retries = service.get("restart", "").partition(":")
    if policy == "no" or project.must_complete(name):
        kind = "Job"
        comment = f"The service {name}. A Job runs its container until it has completed."
        pod["restartPolicy"] = "Never"
        counts = {} if replicas == 1 else {"completions": replicas, "parallelism": replicas}
        spec = {**counts, "backoffLimit": int(retries or 6) if policy == "on-failure" else 0, "template": template}
    else:
        kind = "Deployment"
        comment = f"The service {name}. A Deployment keeps it running. With Recreate, the old pod stops first."
        selector = {"matchLabels": networking.selector(name)}
        spec = {"replicas": replicas, "strategy": {"type": "Recreate"}, "selector": selector, "template": template}
    if "build" in service:
        comment += " `skiff compose up` builds its image."
    if "initContainers" in pod:
        comment += " The init container copies the image's files into empty volumes, as Docker does."
    if dependencies := ", ".join(project.dependencies(name)):
        comment += f" Kubernetes has no depends_on: `skiff compose up` applies this after {dependencies}."
    return Document(new_object(project, kind, object_name(name), spec=spec), comment, name)
