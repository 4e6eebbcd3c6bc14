"""Describes a project's containers for `skiff compose ps`."""

from collections.abc import Sequence

from apimachinery import Obj
from skiff.compose import urls
from skiff.compose.documents import WORKLOADS, Document
from skiff.compose.objects import ProjectObjects, container_status, name_of, service_of
from skiff.compose.project import object_name
from skiff.compose.target import Target


def _state(pod: Obj) -> Obj:
    status = container_status(pod)
    state = status.get("state", {})
    if "running" in state:
        is_checked = "readinessProbe" in pod["spec"]["containers"][0]
        health = ("healthy" if status["ready"] else "unhealthy") if is_checked else ""
        return {"State": "running", "Health": health, "Status": f"Up ({health})" if health else "Up"}
    if "terminated" in state:
        code = state["terminated"]["exitCode"]
        return {"State": "exited", "ExitCode": code, "Status": f"Exited ({code})"}
    reason = state.get("waiting", {}).get("reason") or pod["status"].get("phase", "")
    return {"State": "restarting" if status.get("lastState") else "created", "Status": reason}


async def containers(objects: ProjectObjects, cluster: Target, services: Sequence[str]) -> list[Obj]:
    """Returns an entry for each pod of `services`, or of all, with keys of `docker compose ps --format=json`."""
    names = {object_name(name): name for name in objects.project.all_services}
    documents = [Document(obj, "", service_of(obj)) for obj in await objects.owned(*WORKLOADS, "Service")]
    nodes = (await objects.client.get("/api/v1/nodes"))["items"]
    ports = await urls.mappings(objects.client, cluster, documents, nodes)
    pods = await objects.pods(*(services or {document.service for document in documents}))
    return [
        {
            "Name": name_of(pod),
            "Service": names.get(service_of(pod), service_of(pod)),
            "Image": pod["spec"]["containers"][0]["image"],
            "Health": "",
            "ExitCode": 0,
            **_state(pod),
            "Restarts": container_status(pod).get("restartCount", 0),
            "Ports": ", ".join(ports.get(service_of(pod), ())),
        }
        for pod in sorted(pods, key=name_of)
    ]
