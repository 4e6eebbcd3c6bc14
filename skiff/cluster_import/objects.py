"""Decodes the source's keys and values into API objects, and accounts for every key that is not one."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from apimachinery import Obj
from apiserver.encryption.offline import DecryptionError, OfflineCodec, resource_for_etcd_key
from kinds.resources import RESOURCES
from skiff.errors import CommandError

_BUILT_IN = {info.group_resource for info in RESOURCES if info.is_stored}
_INTERNAL_PREFIXES = (
    "/registry/ranges/", "/registry/masterleases/", "/registry/peerserverleases/", "/bootstrap/", "compact_rev_key",
    "k3s/", "/skiff/",
)  # fmt: skip


def lookup(value: Any, *path: str) -> Any:
    """Returns a nested field, or None if any part of the path is missing."""
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return value


@dataclass(eq=False)
class SourceObject:
    key: str
    #: The plural with its group, such as "deployments.apps".
    resource: str
    body: Obj

    @property
    def kind(self) -> str:
        """The kind, followed by the group for a custom resource, whose kind may also be Node or Service."""
        return self.body["kind"] + (f".{self.resource.partition('.')[2]}" if self.is_custom else "")

    @property
    def is_custom(self) -> bool:
        return self.resource not in _BUILT_IN

    @property
    def metadata(self) -> Obj:
        return self.body["metadata"]

    @property
    def name(self) -> str:
        return self.metadata["name"]

    @property
    def namespace(self) -> str:
        return self.metadata.get("namespace") or ""

    @property
    def labels(self) -> dict[str, str]:
        return self.metadata.get("labels") or {}

    @property
    def annotations(self) -> dict[str, str]:
        return self.metadata.get("annotations") or {}

    @property
    def spec(self) -> Obj:
        return self.body.get("spec") or {}

    @property
    def template_spec(self) -> Obj:
        """The pod spec in a workload's template; {} if it has none."""
        return lookup(lookup(self.spec, "jobTemplate", "spec") or self.spec, "template", "spec") or {}

    @property
    def owners(self) -> list[Obj]:
        return self.metadata.get("ownerReferences") or []

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}" if self.namespace else f"{self.kind} {self.name}"


@dataclass
class ImportPlan:
    """The objects to import, and the report. Each key of the source is in `objects`, `skipped` or `unreadable`."""

    #: By title, such as "Service default/web".
    objects: dict[str, SourceObject] = field(default_factory=dict)
    #: These four map an explanation to the objects or keys that it concerns.
    skipped: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    unreadable: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    changed: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    warnings: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))

    def of_kind(self, *kinds: str) -> Iterator[SourceObject]:
        return (obj for obj in list(self.objects.values()) if obj.kind in kinds)

    def lookup(self, title: str, *path: str) -> Any:
        """Returns a field of an object, or None if either is missing."""
        return lookup(self.objects[title].body, *path) if title in self.objects else None

    def skip(self, obj: SourceObject, reason: str) -> None:
        del self.objects[str(obj)]
        self.skipped[reason].append(str(obj))

    def crd_version(self, obj: SourceObject) -> Obj | None:
        """Returns the entry of the CRD's `spec.versions` in which a custom resource is stored."""
        versions = self.lookup(f"CustomResourceDefinition {obj.resource}", "spec", "versions") or ()
        stored = obj.body["apiVersion"].rpartition("/")[2]
        return next((version for version in versions if version["name"] == stored), None)


async def decode(values: Mapping[bytes, bytes], encryption_config: Path | None) -> ImportPlan:
    """Returns a plan with all of the source's objects, unchanged. Raises CommandError, OSError."""
    if b"/registry/namespaces/kube-system" not in values:
        raise CommandError(
            "the file has no Kubernetes cluster under /registry; if k3s uses embedded etcd, pass the output of "
            "`k3s etcd-snapshot save` instead of state.db"
        )
    try:
        codec = OfflineCodec(encryption_config)
    except ValueError as error:
        raise CommandError(str(error)) from error
    plan = ImportPlan()
    async with codec:
        # CRDs come first, since they determine which other keys are custom resources.
        for key in sorted(values, key=lambda key: (not key.startswith(b"/registry/apiextensions.k8s.io/"), key)):
            name = key.decode(errors="replace")
            resource = ".".join(filter(None, reversed(resource_for_etcd_key(name))))
            if reason := _reason_to_skip(plan, name, resource):
                plan.skipped[reason].append(name)
                continue
            try:
                _add(plan, SourceObject(name, resource, await codec.decode(key, values[key])))
            except DecryptionError as error:
                reason = f"Cannot be decrypted ({error})" if encryption_config else "Encrypted at rest"
                plan.unreadable[f"{reason}; pass the source's keys with --encryption-provider-config"].append(name)
            except ValueError as error:
                plan.unreadable[str(error)].append(name)
            if resource != "secrets" and values[key].startswith(b"k8s:enc:"):
                plan.warnings["These were encrypted at rest, but by default skiff encrypts only Secrets"].append(name)
    return plan


def _reason_to_skip(plan: ImportPlan, key: str, resource: str) -> str:
    if key.startswith(_INTERNAL_PREFIXES) or key == "/registry/health":
        return "Internal keys of the source's control plane"
    if not key.startswith("/registry/"):
        return "Keys that other software wrote to the datastore"
    if resource == "events":
        return "Events"
    if resource not in _BUILT_IN and f"CustomResourceDefinition {resource}" not in plan.objects:
        return f"{resource or key.split('/')[2]}: a removed or prerelease API, or its CRD is missing"
    return ""


def _add(plan: ImportPlan, obj: SourceObject) -> None:
    if not all(isinstance(lookup(obj.body, *path), str) for path in (["kind"], ["apiVersion"], ["metadata", "name"])):
        raise ValueError("Not an API object")
    if obj.is_custom and plan.crd_version(obj) is None:
        raise ValueError(f"Stored as {obj.body['apiVersion']}, which was removed from the CRD")
    if str(obj) in plan.objects:
        raise ValueError("Another key holds an object with the same name")
    for name in ("resourceVersion", "selfLink", "clusterName"):
        obj.metadata.pop(name, None)
    plan.objects[str(obj)] = obj
