"""The PodSecurity admission plugin.

Denies or warns about pods, only warns about pod templates, and validates the namespace labels that select the level and
version of each mode.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from itertools import islice
from types import MappingProxyType
from typing import Literal, NamedTuple

from apimachinery import Obj, errors
from apimachinery.fields import FieldError, Path, invalid, quote
from apiserver.admission.chain import CORE, Plugin, PluginDependencies, admission_denied
from apiserver.admission.pod_security import baseline, restricted
from apiserver.admission.pod_security.checked_pod import CheckedPod, Violation
from apiserver.interfaces import AdmissionRequest
from component_base.metric_types import Counter
from component_base.time_slicing import next_time_slice
from kinds.resources import require
from serving.config_file import StrictConfig, decode
from serving.version import VERSION

#: Audit annotation keys.
ENFORCED, VIOLATIONS = "pod-security.kubernetes.io/enforce-policy", "pod-security.kubernetes.io/audit-violations"
EXEMPT = "pod-security.kubernetes.io/exempt"
_REQUEST = ("request_operation", "resource", "subresource")
_evaluations = Counter(
    "pod_security_evaluations_total",
    "Number of Pod Security evaluations; the audit and warn modes count only violations",
    ("decision", "policy_level", "policy_version", "mode", *_REQUEST),
)
_exemptions = Counter("pod_security_exemptions_total", "Pods and templates of exempt users or namespaces", _REQUEST)
MAX_PODS_CHECKED = 3000  # how many pods of a namespace are checked when its labels change
#: Path of the pod template in each workload resource.
TEMPLATES: Mapping[tuple[str, str], tuple[str, ...]] = {
    (CORE, "podtemplates"): ("template",),
    (CORE, "replicationcontrollers"): ("spec", "template"),
    ("apps", "replicasets"): ("spec", "template"),
    ("apps", "deployments"): ("spec", "template"),
    ("apps", "statefulsets"): ("spec", "template"),
    ("apps", "daemonsets"): ("spec", "template"),
    ("batch", "jobs"): ("spec", "template"),
    ("batch", "cronjobs"): ("spec", "jobTemplate", "spec", "template"),
}


class PodSecurity(Plugin):
    handles = frozenset({(CORE, "namespaces"), (CORE, "pods"), *TEMPLATES})

    #: The subresources that can change containers or their privileges.
    subresources = frozenset({"", "ephemeralcontainers", "resize"})

    def __init__(self, parts: PluginDependencies) -> None:
        super().__init__(parts)
        self._defaults, self._exempt = PodSecurityLevels(), Exemptions()

    def configure(self, data: bytes) -> None:
        """Takes a PodSecurityConfiguration. Raises ValueError."""
        group, versions = "pod-security.admission.config.k8s.io", ("v1", "v1beta1", "v1alpha1")
        chosen = decode(data, "PodSecurityConfiguration", versions, PodSecurityConfiguration, group)
        labels = {f"{PREFIX}{key}": value for key, value in chosen.defaults.items() if value}
        found: list[FieldError] = []
        self._defaults = PodSecurityLevels(*(_standard(labels, mode, found, LevelVersion()) for mode in MODES))
        self._exempt = chosen.exemptions
        if found:
            raise ValueError(f"defaults: {found[0].body()}")

    async def validate(self, request: AdmissionRequest) -> None:
        kind, pod = (request.info.group, request.info.plural), request.obj
        if kind == (CORE, "namespaces"):
            await self._validate_namespace(request, request.new)
            return
        for key in TEMPLATES.get(kind, ()):
            pod = (pod or {}).get(key)
        if not pod or self._exempts(request, pod):
            return
        namespace = await self._objects.find(require("v1", "namespaces"), "", request.namespace)
        if namespace is None:
            raise errors.internal(f"failed to lookup namespace {quote(request.namespace)}")
        policy, denial = policy_of(namespace["metadata"].get("labels") or {}, self._defaults)[0], ""
        if kind == (CORE, "pods"):
            request.annotations[ENFORCED] = str(policy.enforce)
            if not policy.is_void and request.old is not None and not _differs(pod, request.old):
                return
            denial = violation_message(pod, policy.enforce)
            _count(request, "deny" if denial else "allow", "enforce", policy.enforce)
            if policy.is_void:
                return
        if violation := violation_message(pod, policy.audit):
            _count(request, "deny", "audit", policy.audit)
            request.annotations[VIOLATIONS] = f"would violate {violation}"
        if denial:
            raise admission_denied(request, f"violates {denial}")
        if violation := violation_message(pod, policy.warn):
            _count(request, "deny", "warn", policy.warn)
            request.warnings.append(f"would violate {violation}")

    def _exempts(self, request: AdmissionRequest, pod: Obj) -> bool:
        free, runtime = self._exempt, (pod.get("spec") or {}).get("runtimeClassName")
        given = ("namespace", request.namespace), ("user", request.user.name), ("runtimeClass", runtime)
        listed = free.namespaces, free.usernames, free.runtimeClasses
        reason = next((name for (name, value), names in zip(given, listed, strict=True) if value in names), "")
        if reason:
            request.annotations[EXEMPT] = reason
            _exemptions.add(*_about(request))
        return bool(reason)

    async def _validate_namespace(self, request: AdmissionRequest, namespace: Obj) -> None:
        policy, wrong = policy_of(namespace["metadata"].get("labels") or {}, self._defaults)
        if request.old is None:
            before, wrong_before = None, None
        else:
            before, wrong_before = policy_of(request.old["metadata"].get("labels") or {}, self._defaults)
        if wrong and wrong != wrong_before:
            raise errors.invalid("", "Namespace", namespace["metadata"].get("name", ""), wrong)
        if before is not None and not _tightened(before.enforce, policy.enforce):
            return
        if request.name in self._exempt.namespaces and not policy.is_void and policy != self._defaults:
            labels, chosen = namespace["metadata"].get("labels") or {}, zip(MODES, policy, strict=True)
            named = [f"{mode}={one}" for mode, one in chosen if one.strictness and f"{PREFIX}{mode}" in labels]
            what = f"namespace {quote(request.name)} is exempt from Pod Security, and the policy"
            request.warnings.append(f"{what} ({', '.join(named)}) will be ignored")
            return
        if before is not None:
            request.warnings += await self._pods_that_violate(namespace["metadata"]["name"], policy.enforce)

    async def _pods_that_violate(self, namespace: str, standard: LevelVersion) -> list[str]:
        count, pods = self._objects.lazily(require("v1", "pods"), namespace)
        by_reason: dict[str, list[str]] = {}
        for number, pod in enumerate(islice(pods, MAX_PODS_CHECKED), 1):
            if number % 20 == 0:
                await next_time_slice()
            found = violations(pod, standard)
            if found and pod["spec"].get("runtimeClassName") not in self._exempt.runtimeClasses:
                reason = ", ".join(one.reason for one in found)
                by_reason.setdefault(reason, []).append(pod["metadata"]["name"])
        warnings = []
        if count > MAX_PODS_CHECKED:
            seen = f"the first {MAX_PODS_CHECKED} of {count} existing pods"
            warnings.append(f"new PodSecurity enforce level only checked against {seen}")
        if by_reason:
            warnings.append(
                f"existing pods in namespace {quote(namespace)} violate the new PodSecurity enforce level "
                f"{quote(str(standard))}"
            )
        return warnings + sorted(f"{_counted(sorted(names))}: {reason}" for reason, names in by_reason.items())


def violations(pod: Obj, standard: LevelVersion) -> list[Violation]:
    """Returns the violations of a Pod Security Standard by a pod or pod template."""
    if standard.level == "privileged":
        return []
    subject = CheckedPod(pod, standard.minor)
    checks = baseline.CHECKS if standard.level == "baseline" else restricted.CHECKS
    return [found for check in checks if (found := check(subject)) is not None]


def violation_message(pod: Obj, standard: LevelVersion) -> str:
    """Returns a message naming the Pod Security level and the pod's violations, or "" if the pod complies."""
    found = violations(pod, standard)
    summary = ", ".join(f"{one.reason} ({one.detail})" if one.detail else one.reason for one in found)
    return summary and f"PodSecurity {quote(str(standard))}: {summary}"


def _count(request: AdmissionRequest, decision: str, mode: str, standard: LevelVersion) -> None:
    level, _, version = str(standard).partition(":")
    if level == "privileged":
        version = "latest"  # privileged is the same in every version
    elif int(VERSION["minor"]) < standard.minor < LATEST:
        version = "future"  # limits metric cardinality: labels can name any version
    _evaluations.add(decision, level, version, mode, *_about(request))


def _about(request: AdmissionRequest) -> tuple[str, str, str]:
    resource = "pod" if request.info.plural == "pods" else "controller"
    return request.operation.value.lower(), resource, request.subresource


def _tightened(before: LevelVersion, after: LevelVersion) -> bool:
    if after in (before, LevelVersion()) or after.level == "privileged":
        return False
    return before.minor != after.minor or after.strictness > before.strictness


def _counted(names: list[str]) -> str:
    others = len(names) - 1
    return names[0] if not others else f"{names[0]} (and {others} other {'pod' if others == 1 else 'pods'})"


def _differs(pod: Obj, old: Obj) -> bool:
    """Whether the update changes anything that the standards check, such as images or the number of containers."""

    def images(obj: Obj) -> list[list[tuple[str, str]]]:
        keys = ("initContainers", "containers", "ephemeralContainers")
        return [[(one["name"], one.get("image", "")) for one in obj["spec"].get(key) or ()] for key in keys]

    return images(pod) != images(old)


PREFIX = "pod-security.kubernetes.io/"
MODES = ("enforce", "audit", "warn")
LEVELS = ("privileged", "baseline", "restricted")
LATEST = 10_000  # newer than any version
_VERSION = re.compile(r"v1\.(0|[1-9][0-9]*)")


@dataclass(frozen=True, slots=True)
class LevelVersion:
    """A Pod Security level as it was defined in Kubernetes 1.`minor`."""

    level: str = "privileged"
    minor: int = LATEST

    def __str__(self) -> str:
        return f"{self.level}:{'latest' if self.minor == LATEST else f'v1.{self.minor}'}"

    @property
    def strictness(self) -> int:
        return LEVELS.index(self.level)


class PodSecurityLevels(NamedTuple):
    """The level and version of each Pod Security mode: enforce, audit and warn."""

    enforce: LevelVersion = LevelVersion()
    audit: LevelVersion = LevelVersion()
    warn: LevelVersion = LevelVersion()

    @property
    def is_void(self) -> bool:
        return self.enforce.level == self.audit.level == self.warn.level == "privileged"


DefaultKey = Literal["enforce", "enforce-version", "audit", "audit-version", "warn", "warn-version"]


class Exemptions(StrictConfig, frozen=True):
    usernames: tuple[str, ...] = ()
    namespaces: tuple[str, ...] = ()
    runtimeClasses: tuple[str, ...] = ()


class PodSecurityConfiguration(StrictConfig, frozen=True):
    """The plugin's part of the file of `--admission-control-config-file`."""

    apiVersion: str
    kind: str
    #: Defaults for missing namespace labels, keyed by label suffix.
    defaults: Mapping[DefaultKey, str] = MappingProxyType({})
    exemptions: Exemptions = Exemptions()


def policy_of(labels: Mapping[str, str], defaults: PodSecurityLevels) -> tuple[PodSecurityLevels, list[FieldError]]:
    """Parses a namespace's Pod Security labels, and returns the levels and any label errors.

    An invalid level means restricted for enforce, and privileged for warn and audit.
    """
    if not any(key.startswith(PREFIX) for key in labels):
        return defaults, []
    found: list[FieldError] = []
    enforce, audit, warn = (_standard(labels, mode, found, given) for mode, given in zip(MODES, defaults, strict=True))
    enforce_level = labels.get(f"{PREFIX}enforce")
    if f"{PREFIX}warn" not in labels and enforce_level in LEVELS and enforce.strictness > warn.strictness:
        warn = replace(warn, level=enforce.level)
        if f"{PREFIX}warn-version" not in labels:
            warn = replace(warn, minor=enforce.minor)
    return PodSecurityLevels(enforce, audit, warn), found


def _standard(labels: Mapping[str, str], mode: str, found: list[FieldError], standard: LevelVersion) -> LevelVersion:
    level = labels.get(f"{PREFIX}{mode}")
    if level is not None:
        if level not in LEVELS:
            found.append(invalid(_place(mode), level, f"must be one of {', '.join(LEVELS)}"))
            level = "restricted" if mode == "enforce" else "privileged"
        standard = replace(standard, level=level)
    version = labels.get(f"{PREFIX}{mode}-version")
    if version is not None:
        match = _VERSION.fullmatch(version)
        if match is None and version != "latest":
            found.append(invalid(_place(f"{mode}-version"), version, 'must be "latest" or "v1.x"'))
        standard = replace(standard, minor=int(match.group(1)) if match else LATEST)
    return standard


def _place(name: str) -> Path:
    return Path("metadata").child("labels").key(f"{PREFIX}{name}")
