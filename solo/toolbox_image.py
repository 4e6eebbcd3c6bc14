"""Infers from a pod's spec how containers of the image `skiff.local/toolbox` behave on a simulated node.

Tutorials can thus show realistic failures without containers: image pull errors, missing configuration, crashes,
failing probes and OOM kills. The small subset of shell understood here means the same on real nodes.
"""

import base64
import re
import shlex
from collections.abc import Mapping
from string import Template
from typing import Any

from apimachinery import Obj
from apimachinery.quantity import Quantity
from kubeclient.rest import RestClient

REGISTRY = "skiff.local/"
#: The redirect with which a command writes the served page, and the paths that the server serves.
WRITTEN, PATHS = " > /www/index.html", ("/", "/index.html", "/cgi-bin/hostname")
#: Commands that exit immediately, with their exit codes. All others keep running.
ENDING = {"true": "0", "echo": "0", "date": "0", "seq": "0", "env": "0", "false": "1"}
REFUSED = "connect: connection refused"
BehaviorFields = dict[str, Any]


class MissingConfigError(Exception):
    """A ConfigMap, Secret or key that a container needs is missing. The message is the kubelet's."""


async def behaviour(client: RestClient, path: str) -> BehaviorFields:
    """Fetches the pod at `path` and returns its simulated behaviour as fields of `PodBehavior`. Raises StatusError."""
    pod, data = await client.get(path), {}
    for kind in ("configmap", "secret"):
        for one in (await client.get(f"{path.rpartition('/pods/')[0]}/{kind}s")).get("items") or ():
            data[kind, one["metadata"]["name"]] = one.get("data") or {}
    try:
        return infer_pod_behavior(pod, data)
    except MissingConfigError as error:
        return {"fate": "Pending", "why": str(error)}
    except (ValueError, LookupError):
        return {}  # unrecognized commands just keep running


def infer_pod_behavior(pod: Obj, data: Mapping[tuple[str, str], Mapping[str, str]]) -> BehaviorFields:
    """Returns a pod's simulated behaviour, which its first failing container determines.

    `data` maps (kind, name) to the data of ConfigMaps and Secrets, as in the API.
    """

    def content(kind: str, reference: Obj) -> dict[str, str]:
        name = reference.get("name") or reference["secretName"]
        found = data.get((kind, name), {} if reference.get("optional") else None)
        if found is None:
            raise MissingConfigError(f'{kind} "{name}" not found')
        if reference.get("key", "") not in ("", *found) and not reference.get("optional"):
            raise MissingConfigError(f"couldn't find key {reference['key']} in {kind} {name}")
        return {key: base64.b64decode(text).decode() if kind == "secret" else text for key, text in found.items()}

    def environment(one: Obj) -> dict[str, str]:
        found = {"HOSTNAME": pod["metadata"]["name"]}
        for source in [*(one.get("envFrom") or ()), *(one.get("env") or ())]:
            if "name" in source:
                found[source["name"]] = source.get("value", "")
            for name, reference in {**source, **(source.get("valueFrom") or {})}.items():
                if kind := re.fullmatch("(configMap|secret)(Key)?Ref", name):
                    known = content(kind[1].lower(), reference)
                    found |= {source["name"]: known.get(reference["key"], "")} if kind[2] else known
        return found

    for volume in pod["spec"].get("volumes") or ():
        for kind in volume.keys() & {"configMap", "secret"}:
            content(kind.lower(), volume[kind])
    first, found = pod["spec"].get("initContainers") or [], BehaviorFields(ports={})
    for one in [*first, *pod["spec"]["containers"]]:
        if one["image"].removesuffix(":latest") == f"{REGISTRY}toolbox":
            does = container(one, environment(one))
            if one not in first or does.get("exit_code"):
                found = {**does, **found, "ports": {**does.get("ports", {}), **found["ports"]}}
        elif one["image"].startswith(REGISTRY):
            return {"fate": "ImagePullBackOff"}
    return found


def container(one: Obj, environment: Mapping[str, str]) -> BehaviorFields:
    """Returns a container's simulated behaviour. Without a command it runs `web 8080`, the image's default."""
    words = [*(one.get("command") or ()), *(one.get("args") or ())] or ["web", "8080"]
    text = words[-1] if words[:2] == ["sh", "-c"] else shlex.join(words)
    for name, message in re.findall(r"\$\{(\w+):\?(.*?)\}", text):
        if not environment.get(name):
            return {"fate": "CrashLoopBackOff", "exit_code": 2, "logs": f"sh: {name}: {message}\n"}
    text = re.sub(r"\$\{(\w+):\?.*?\}", r"$\1", text.replace("$(hostname)", "$HOSTNAME").replace("exec ", ""))
    parts = re.split(r"[;&|\n]+", Template(text).safe_substitute(environment))
    steps = [part.split() for part in parts if part.strip()]
    lines = [" ".join(step[1:]) for step in steps if step[0] == "echo"]
    settings = "".join(f"{key}={value}\n" for key, value in environment.items())
    fields: BehaviorFields = {
        "commands": {"env": settings},
        "logs": "".join(f"{line}\n" for line in lines if ">" not in line),
    }
    limit = ((one.get("resources") or {}).get("limits") or {}).get("memory", "1Ti")
    if (used := re.search(r"\bbs=(\d+)M", text)) and Quantity.parse(limit) < Quantity.parse(f"{used[1]}Mi"):
        return {**fields, "fate": "OOMKilled", "exit_code": 137}
    program, *arguments = steps[-1]
    if code := " ".join(arguments) if program == "exit" else ENDING.get(program):
        return {**fields, "fate": "CrashLoopBackOff", "exit_code": int(code)}
    if program != "web":
        return fields
    port, start = int([*arguments, "8080"][0]), sum(float(step[1]) for step in steps if step[0] == "sleep")
    page = next((line.removesuffix(WRITTEN) for line in lines if line.endswith(WRITTEN)), "toolbox")
    served = {"ports": {port: f"{page}\n"}, "ready_after": start, "why": REFUSED}
    return {**fields, **served, **infer_probe_outcome(one, port, start)}


def infer_probe_outcome(one: Obj, port: int, start: float) -> BehaviorFields:
    """Returns the effect of a container's probes, given a server on `port` that takes `start` seconds to come up."""
    names = {port.get("name"): port["containerPort"] for port in one.get("ports") or ()}
    startup, liveness, readiness = (one.get(f"{kind}Probe") or {} for kind in ("startup", "liveness", "readiness"))

    def complaint(probe: Obj) -> str:
        handler = {"port": port, **(probe.get("httpGet") or probe.get("tcpSocket") or {})}
        if names.get(handler["port"], handler["port"]) != port:
            return REFUSED
        return "" if handler.get("path", "/") in PATHS else "HTTP probe failed with statuscode: 404"

    for probe, needed in ((startup, start), (liveness, 0.0 if startup else start)):
        if probe:
            timeout = float(probe.get("initialDelaySeconds", 0) + probe["periodSeconds"] * probe["failureThreshold"])
            if complaint(probe) or timeout <= needed:
                return {"fate": "CrashLoopBackOff", "after": timeout, "exit_code": 137}
    return {"fate": "NotReady", "why": complaint(readiness)} if complaint(readiness) else {}
