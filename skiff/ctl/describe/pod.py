"""A pod: its node, its containers, and the reasons for their states."""

from apimachinery import Obj
from kinds.podspec.resources import qos_class
from skiff.ctl.describe.sections import NONE, RelatedObjects, events, fields, notes, owner, pairs, time, words
from skiff.ctl.describe.template import containers, tolerations, volumes


def lines(pod: Obj, around: RelatedObjects) -> list[str]:
    metadata, spec, status = pod["metadata"], pod["spec"], pod.get("status") or {}
    host = f"/{status['hostIP']}" if status.get("hostIP") else "/"
    found = [f"Name:\t{metadata['name']}", f"Namespace:\t{metadata['namespace']}"]
    if spec.get("priority") is not None:
        found.append(f"Priority:\t{spec['priority']}")
    classes = {"priorityClassName": "Priority Class Name", "runtimeClassName": "Runtime Class Name"}
    found += fields(spec, classes | {"serviceAccountName": "Service Account"})
    found.append(f"Node:\t{spec['nodeName'] + host if spec.get('nodeName') else NONE}")
    if status.get("startTime"):
        found.append(f"Start Time:\t{time(status['startTime'])}")
    found += pairs("Labels:", metadata.get("labels")) + notes(metadata)
    if metadata.get("deletionTimestamp"):
        found.append(f"Status:\tTerminating (since {time(metadata['deletionTimestamp'])})")
        found.append(f"Termination Grace Period:\t{metadata.get('deletionGracePeriodSeconds', 0)}s")
    else:
        found.append(f"Status:\t{status.get('phase', '')}")
    found += fields(status, {"reason": "Reason", "message": "Message"})
    if profile := ((spec.get("securityContext") or {}).get("seccompProfile") or {}).get("type"):
        found.append(f"SeccompProfile:\t{profile}")
    found.append(f"IP:\t{status.get('podIP', '')}")
    addresses = status.get("podIPs") or ()
    found += ["IPs:", *(f"  IP:\t{one['ip']}" for one in addresses)] if addresses else [f"IPs:\t{NONE}"]
    found += owner(pod) + fields(status, {"nominatedNodeName": "NominatedNodeName"})
    for key, statuses, title in (
        ("initContainers", "initContainerStatuses", "Init Containers"),
        ("containers", "containerStatuses", "Containers"),
        ("ephemeralContainers", "ephemeralContainerStatuses", "Ephemeral Containers"),
    ):
        if spec.get(key):
            found += containers(title, spec[key], status.get(statuses) or ())
    if spec.get("readinessGates"):
        found += ["Readiness Gates:", "  Type", *(f"  {one['conditionType']}" for one in spec["readinessGates"])]
    if status.get("conditions"):
        found += ["Conditions:", "  Type\tStatus"]
        found += [f"  {one['type']}\t{one['status']} " for one in status["conditions"]]
    found += volumes(spec.get("volumes") or ())
    found.append(f"QoS Class:\t{status.get('qosClass') or qos_class(pod)}")
    found += pairs("Node-Selectors:", spec.get("nodeSelector"))
    found += tolerations(spec.get("tolerations") or ())
    for one in spec.get("topologySpreadConstraints") or ():
        found.append(f"Topology Spread Constraints:\t{one['topologyKey']}:{one['whenUnsatisfiable']}")
    if gates := spec.get("schedulingGates"):
        found.append(f"Scheduling Gates:\t{words(one['name'] for one in gates)}")
    return found + events(around.events, around.now)
