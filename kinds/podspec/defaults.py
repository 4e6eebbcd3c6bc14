"""Defaults of a pod spec, shared by Pod and by everything that carries a pod template."""

import re
from typing import Any

from apimachinery import Obj
from kinds.parts.fields import mirror_first
from kinds.parts.quantities import canonical, round_lists
from kinds.podspec import resources as pod_resources

DEFAULT_FILE_MODE = 0o644
_HOST, _PART = r"[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?", r"[a-z0-9]+(?:(?:\.|__?|-+)[a-z0-9]+)*"
_NAME = re.compile(rf"(?:{_HOST}(?:\.{_HOST})*(?::\d+)?/)?{_PART}(?:/{_PART})*", re.ASCII)
#: volume type -> defaults of its fields
_VOLUME_FIELDS: dict[str, dict[str, Any]] = {
    "hostPath": {"type": ""},
    "secret": {"defaultMode": DEFAULT_FILE_MODE},
    "configMap": {"defaultMode": DEFAULT_FILE_MODE},
    "downwardAPI": {"defaultMode": DEFAULT_FILE_MODE},
    "projected": {"defaultMode": DEFAULT_FILE_MODE},
    "iscsi": {"iscsiInterface": "default"},
    "rbd": {"pool": "rbd", "user": "admin", "keyring": "/etc/ceph/keyring"},
    "azureDisk": {"cachingMode": "ReadWrite", "fsType": "ext4", "readOnly": False, "kind": "Shared"},
    "scaleIO": {"storageMode": "ThinProvisioned", "fsType": "xfs", "secretRef": None},
}
#: fields above that are plain strings, for which an empty text counts as absent
_PLAIN_STRINGS = frozenset({"iscsiInterface", "pool", "user", "keyring", "storageMode"})


def template(holder: Obj) -> None:
    """Sets the defaults of the pod template in a workload's spec."""
    pod = holder.setdefault("template", {})
    pod.setdefault("metadata", {})
    wanted = pod.setdefault("spec", {})
    if not wanted.get("overhead"):
        wanted.pop("overhead", None)
    spec(wanted)


def pod(obj: Obj) -> None:
    """Defaults for a Pod. Those that templates do not get come first, since they depend on the raw fields."""
    wanted = obj.setdefault("spec", {})
    if obj.get("status"):
        mirror_first(obj["status"], "podIP", "podIPs", "ip")
    containers = [*(wanted.get("containers") or ()), *(wanted.get("initContainers") or ())]
    for container in containers:
        resources = container.get("resources") or {}
        for name, amount in (resources.get("limits") or {}).items():
            resources.setdefault("requests", {}).setdefault(name, amount)
    if wanted.get("resources"):
        pod_resources.default_pod_level(wanted)
    if wanted.get("enableServiceLinks") is None:
        wanted["enableServiceLinks"] = True
    if (wanted.get("terminationGracePeriodSeconds") or 0) < 0:
        wanted["terminationGracePeriodSeconds"] = 1
    if wanted.get("hostNetwork"):
        for container in containers:
            for port in container.get("ports") or ():
                if not port.get("hostPort") and port.get("containerPort"):
                    port["hostPort"] = port["containerPort"]
    spec(wanted)
    obj.setdefault("status", {})


def spec(obj: Obj) -> None:
    """Defaults for a PodSpec, in pods and templates."""
    _fill(obj, dnsPolicy="ClusterFirst", restartPolicy="Always", schedulerName="default-scheduler")
    if obj.get("securityContext") is None:
        obj["securityContext"] = {}
    if obj.get("terminationGracePeriodSeconds") is None:
        obj["terminationGracePeriodSeconds"] = 30
    mirror_service_account(obj)
    for one in obj.get("volumes", ()):
        volume(one)
    for field in ("initContainers", "containers", "ephemeralContainers"):
        for one in obj.get(field) or ():
            container(one)
    round_lists(obj, "overhead")
    wanted = obj.get("resources")
    if wanted:
        round_lists(wanted, "limits", "requests")


def mirror_service_account(obj: Obj) -> None:
    """Keeps the deprecated `serviceAccount` equal to `serviceAccountName`, for old clients."""
    name = obj.get("serviceAccountName") or obj.get("serviceAccount")
    if name:
        obj["serviceAccountName"] = name
        obj["serviceAccount"] = name


def pull_policy(image: str) -> str:
    """`Always` for the tag `latest`, also if no tag is given; otherwise, also for an invalid name, `IfNotPresent`."""
    name, _, digest = image.partition("@")
    head, colon, tag = name.rpartition(":")
    if not colon or "/" in tag:
        head, tag = name, "" if digest else "latest"
    return "Always" if tag == "latest" and len(head) < 256 and _NAME.fullmatch(head) else "IfNotPresent"


def volume(obj: Obj) -> None:
    """Defaults for one volume; without a source it becomes an emptyDir."""
    if not any(key != "name" and value is not None for key, value in obj.items()):
        obj["emptyDir"] = {}
        return
    for kind, source in obj.items():
        if not isinstance(source, dict):
            continue
        for field, value in _VOLUME_FIELDS.get(kind, {}).items():
            if source.get(field) is None or (source[field] == "" and field in _PLAIN_STRINGS):
                source[field] = value
        if kind == "downwardAPI":
            _field_references(source)
        elif kind == "projected":
            for part in source.get("sources") or ():
                if part.get("downwardAPI"):
                    _field_references(part["downwardAPI"])
                token = part.get("serviceAccountToken")
                if token is not None and token.get("expirationSeconds") is None:
                    token["expirationSeconds"] = 3600
        elif kind == "ephemeral":
            if source.get("volumeClaimTemplate"):
                claim_spec(source["volumeClaimTemplate"].setdefault("spec", {}))
        elif kind == "image":
            _fill(source, pullPolicy=pull_policy(source.get("reference", "")))
        elif kind == "emptyDir" and source.get("sizeLimit") is not None:
            source["sizeLimit"] = canonical(str(source["sizeLimit"]))


def _fill(obj: Obj | None, **values: Any) -> None:
    """Sets fields that are absent or empty."""
    for field, value in values.items():
        if obj is not None and not obj.get(field):
            obj[field] = value


def _field_references(source: Obj) -> None:
    for item in source.get("items") or ():
        _fill(item.get("fieldRef"), apiVersion="v1")


def claim_spec(obj: Obj) -> None:
    """Defaults for a PersistentVolumeClaim's spec, also in the templates of pods and StatefulSets."""
    if obj.get("volumeMode") is None:
        obj["volumeMode"] = "Filesystem"
    wanted = obj.setdefault("resources", {})
    round_lists(wanted, "limits", "requests")


def container(obj: Obj) -> None:
    """Defaults of one container of any of the three lists."""
    if not obj.get("imagePullPolicy"):
        obj["imagePullPolicy"] = pull_policy(obj.get("image", ""))
    _fill(obj, terminationMessagePath="/dev/termination-log", terminationMessagePolicy="File")
    for port in obj.get("ports") or ():
        _fill(port, protocol="TCP")
    for variable in obj.get("env", ()):
        source = variable.get("valueFrom")
        if source:
            _fill(source.get("fieldRef"), apiVersion="v1")
            key = source.get("fileKeyRef")
            if key is not None and key.get("optional") is None:
                key["optional"] = False
    wanted = obj.get("resources")
    if wanted is None:
        obj["resources"] = {}
    else:
        round_lists(wanted, "limits", "requests")
    for field in ("livenessProbe", "readinessProbe", "startupProbe"):
        if obj.get(field) is not None:
            probe(obj[field])
    for handler in (obj.get("lifecycle") or {}).values():
        if isinstance(handler, dict):
            _fill(handler.get("httpGet"), path="/", scheme="HTTP")


def probe(obj: Obj) -> None:
    """Defaults of a probe and its handler."""
    _fill(obj, timeoutSeconds=1, periodSeconds=10, successThreshold=1, failureThreshold=3)
    _fill(obj.get("httpGet"), path="/", scheme="HTTP")
    if obj.get("grpc") is not None and obj["grpc"].get("service") is None:
        obj["grpc"]["service"] = ""
