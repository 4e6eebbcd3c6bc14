"""A pod: its node, its containers, and the reasons for their states."""

from apimachinery import Obj
from kinds.podspec.resources import qos_class
from skiff.ctl.describe.pod_template import container_lines, toleration_lines, volume_lines
from skiff.ctl.describe.sections import (
    NONE,
    RelatedObjects,
    annotation_lines,
    event_lines,
    field_lines,
    format_time,
    join_or_none,
    map_lines,
    owner_lines,
)


def describe_pod(pod: Obj, related: RelatedObjects) -> list[str]:
    metadata = pod["metadata"]
    spec = pod["spec"]
    status = pod.get("status") or {}
    host = f"/{status['hostIP']}" if status.get("hostIP") else "/"
    output = [f"Name:\t{metadata['name']}", f"Namespace:\t{metadata['namespace']}"]
    if spec.get("priority") is not None:
        output.append(f"Priority:\t{spec['priority']}")
    classes = {"priorityClassName": "Priority Class Name", "runtimeClassName": "Runtime Class Name"}
    output += field_lines(spec, classes | {"serviceAccountName": "Service Account"})
    output.append(f"Node:\t{spec['nodeName'] + host if spec.get('nodeName') else NONE}")
    if status.get("startTime"):
        output.append(f"Start Time:\t{format_time(status['startTime'])}")
    output += map_lines("Labels:", metadata.get("labels")) + annotation_lines(metadata)
    if metadata.get("deletionTimestamp"):
        output.append(f"Status:\tTerminating (since {format_time(metadata['deletionTimestamp'])})")
        output.append(f"Termination Grace Period:\t{metadata.get('deletionGracePeriodSeconds', 0)}s")
    else:
        output.append(f"Status:\t{status.get('phase', '')}")
    output += field_lines(status, {"reason": "Reason", "message": "Message"})
    if profile := ((spec.get("securityContext") or {}).get("seccompProfile") or {}).get("type"):
        output.append(f"SeccompProfile:\t{profile}")
    output.append(f"IP:\t{status.get('podIP', '')}")
    addresses = status.get("podIPs") or ()
    output += ["IPs:", *(f"  IP:\t{item['ip']}" for item in addresses)] if addresses else [f"IPs:\t{NONE}"]
    output += owner_lines(pod) + field_lines(status, {"nominatedNodeName": "NominatedNodeName"})
    for key, statuses, title in (
        ("initContainers", "initContainerStatuses", "Init Containers"),
        ("containers", "containerStatuses", "Containers"),
        ("ephemeralContainers", "ephemeralContainerStatuses", "Ephemeral Containers"),
    ):
        if spec.get(key):
            output += container_lines(title, spec[key], status.get(statuses) or ())
    if spec.get("readinessGates"):
        output += ["Readiness Gates:", "  Type", *(f"  {item['conditionType']}" for item in spec["readinessGates"])]
    if status.get("conditions"):
        output += ["Conditions:", "  Type\tStatus"]
        output += [f"  {item['type']}\t{item['status']} " for item in status["conditions"]]
    output += volume_lines(spec.get("volumes") or ())
    output.append(f"QoS Class:\t{status.get('qosClass') or qos_class(pod)}")
    output += map_lines("Node-Selectors:", spec.get("nodeSelector"))
    output += toleration_lines(spec.get("tolerations") or ())
    for item in spec.get("topologySpreadConstraints") or ():
        output.append(f"Topology Spread Constraints:\t{item['topologyKey']}:{item['whenUnsatisfiable']}")
    if gates := spec.get("schedulingGates"):
        output.append(f"Scheduling Gates:\t{join_or_none(item['name'] for item in gates)}")
    return output + event_lines(related.events, related.now)
