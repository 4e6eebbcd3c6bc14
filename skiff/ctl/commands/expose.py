"""`expose`: creates a service for the pods of a workload, for a pod or for another service."""

from typing import Any

import click

from component_base.flags import parse_mapping
from skiff.ctl.commands.create import made
from skiff.ctl.failures import CommandError
from skiff.ctl.options import CREATE_OPTIONS, command
from skiff.ctl.session import Session
from skiff.ctl.targets import fetch_selected


@command("expose", f"words files {CREATE_OPTIONS}")
@click.option("--name", default="", help="Name of the service.")
@click.option("--port", default="", help="Port of the service.")
@click.option("--target-port", default="", help="Name or number of the container port.")
@click.option("--protocol", default="", help="Protocol: TCP, UDP or SCTP.")
@click.option("--type", "kind", default="", help="Service type: ClusterIP, NodePort, LoadBalancer or ExternalName.")
@click.option("--selector", "labels", default="", help="Pod selector. Default: that of the exposed object.")
@click.option("-l", "--labels", "own_labels", default="", help="Labels of the service.")
@click.option("--cluster-ip", default="", help="Cluster IP, or None for a headless service.")
@click.option("--external-ip", default="", help="Additional external IP for the service.")
@click.option("--session-affinity", default="", help="Session affinity: None or ClientIP.")
async def expose_command(session: Session, **given: Any) -> None:
    """Expose a workload, pod or service as a new service.

    \b
    skiffctl expose deploy/hello --port=80 --target-port=8080
    """
    async for _, obj in fetch_selected(session, given | {"local": given["filename"]}):
        await made(session, service_of(obj, given), given, "exposed")


def service_of(obj: dict[str, Any], given: dict[str, Any]) -> dict[str, Any]:
    """Builds the Service that exposes an object. Raises `CommandError` if selector or ports cannot be determined."""
    selector = parse_mapping(given["labels"]) if given["labels"] else _selector(obj)
    ports = _ports(obj, given)
    metadata: dict[str, Any] = {"name": given["name"] or obj["metadata"]["name"]}
    labels = parse_mapping(given["own_labels"]) if given["own_labels"] else obj["metadata"].get("labels")
    if labels:
        metadata["labels"] = labels
    spec: dict[str, Any] = {"selector": selector, "ports": ports}
    spec |= {"type": given["kind"], "clusterIP": given["cluster_ip"], "sessionAffinity": given["session_affinity"]}
    spec["externalIPs"] = list(filter(None, [given["external_ip"]]))
    spec = {key: value for key, value in spec.items() if value}
    return {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}


def _selector(obj: dict[str, Any]) -> dict[str, str]:
    if obj["kind"] == "Pod":
        found = obj["metadata"].get("labels")
    else:
        selector = (obj.get("spec") or {}).get("selector") or {}
        if selector.get("matchExpressions"):
            raise CommandError("couldn't convert expressions to a map of labels; use --selector")
        found = selector.get("matchLabels", selector)
    if not found:
        raise CommandError("couldn't retrieve selectors via --selector flag or introspection")
    return dict(found)


def _ports(obj: dict[str, Any], given: dict[str, Any]) -> list[dict[str, Any]]:
    spec = obj.get("spec") or {}
    if obj["kind"] == "Service":
        found = [{key: one[key] for key in ("name", "port", "protocol") if key in one} for one in spec.get("ports", ())]
    else:
        pod = spec if obj["kind"] == "Pod" else (spec.get("template") or {}).get("spec") or {}
        ports = [one for container in pod.get("containers") or () for one in container.get("ports") or ()]
        found = [{"port": one["containerPort"], "protocol": one.get("protocol", "TCP")} for one in ports]
    if given["port"]:
        own = [] if given["protocol"] else found
        found = []
        for number in map(int, filter(str.isdigit, given["port"].split(","))):
            protocols = dict.fromkeys(one.get("protocol", "TCP") for one in own if one["port"] == number)
            found += [{"port": number, "protocol": protocol} for protocol in protocols] or [{"port": number}]
        if not found:
            raise CommandError(f"--port {given['port']!r} is not a valid port")
    if not found and given["cluster_ip"] != "None":
        raise CommandError("couldn't find port via --port flag or introspection")
    for number, port in enumerate(found, 1):
        if len(found) > 1:
            port.setdefault("name", f"port-{number}")
        if given["protocol"]:
            port["protocol"] = given["protocol"].upper()
        wanted = given["target_port"]
        port["targetPort"] = (int(wanted) if wanted.isdigit() else wanted) if wanted else port["port"]
    return found
