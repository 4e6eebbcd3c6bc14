"""Each control of the Pod Security Standards, and which requests the plugin applies them to."""

import json
from typing import Any

import pytest

from apimachinery import Obj
from apimachinery.errors import StatusError
from apiserver.admission.chain import AdmissionChain
from apiserver.admission.pod_security import plugin
from apiserver.admission.pod_security.baseline import APPARMOR_ANNOTATION
from apiserver.admission.pod_security.plugin import LATEST, PREFIX, LevelVersion, PodSecurity
from apiserver.interfaces import AdmissionRequest, Operation
from tests.unit.apiserver.memory_objects import MemoryObjects
from tests.unit.apiserver.test_admission import build, parts, pod, request

HARDENED = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "runAsNonRoot": True,
    "seccompProfile": {"type": "RuntimeDefault"},
}
ESCALATION = "allowPrivilegeEscalation != false"


def container(**fields: Any) -> Obj:
    return {"containers": [{"name": "c", "securityContext": HARDENED, **fields}]}


def context(**fields: Any) -> Obj:
    return container(securityContext=HARDENED | fields)


def pod_context(**fields: Any) -> Obj:
    return {"securityContext": fields}


def reasons(spec: Obj, level: str, minor: int = LATEST) -> list[str]:
    """Returns what a hardened pod violates once `spec` is merged into it."""
    return [found.reason for found in plugin.violations(pod(**container() | spec), LevelVersion(level, minor))]


@pytest.mark.parametrize(
    ("spec", "reason"),
    [
        *(({field: True}, "host namespaces") for field in ("hostNetwork", "hostPID", "hostIPC")),
        ({"volumes": [{"name": "v", "hostPath": {"path": "/data"}}]}, "hostPath volumes"),
        (container(ports=[{"containerPort": 80, "hostPort": 80}]), "hostPort"),
        *(
            (container(**{probe: {"httpGet": {"host": "db"}}}), "probe or lifecycle host")
            for probe in ("livenessProbe", "readinessProbe", "startupProbe")
        ),
        (container(lifecycle={"postStart": {"httpGet": {"host": "db"}}}), "probe or lifecycle host"),
        (container(lifecycle={"preStop": {"tcpSocket": {"host": "db"}}}), "probe or lifecycle host"),
        *(
            ({field: context(privileged=True)["containers"]}, "privileged")
            for field in ("containers", "initContainers", "ephemeralContainers")
        ),
        (context(capabilities={"drop": ["ALL"], "add": ["NET_RAW"]}), "non-default capabilities"),
        (context(procMount="Unmasked"), "procMount"),
        (pod_context(sysctls=[{"name": "kernel.msgmax"}]), "forbidden sysctls"),
        *(
            case
            for place in (context, pod_context)
            for case in (
                (place(appArmorProfile={"type": "Unconfined"}), "forbidden AppArmor profile"),
                (place(seccompProfile={"type": "Unconfined"}), "seccompProfile"),
                (place(windowsOptions={"hostProcess": True}), "hostProcess"),
                *((place(seLinuxOptions={field: "other"}), "seLinuxOptions") for field in ("type", "user", "role")),
            )
        ),
        ({"metadata": {"annotations": {APPARMOR_ANNOTATION + "c": "unconfined"}}}, "forbidden AppArmor profile"),
    ],
)
def test_forbidden_by_baseline(spec: Obj, reason: str) -> None:
    assert reasons(spec, "privileged") == []
    assert reasons(spec, "baseline") == [reason]
    assert len(reasons(spec, "restricted")) == 1


@pytest.mark.parametrize(
    ("spec", "reason"),
    [
        (context(allowPrivilegeEscalation=True), ESCALATION),
        (context(allowPrivilegeEscalation=None), ESCALATION),
        (context(capabilities={"drop": ["NET_RAW"]}), "unrestricted capabilities"),
        (context(capabilities={"drop": ["ALL"], "add": ["CHOWN"]}), "unrestricted capabilities"),
        ({"volumes": [{"name": "v", "emptyDir": None, "nfs": {}}]}, "restricted volume types"),
        (context(runAsNonRoot=None), "runAsNonRoot != true"),
        (context(runAsNonRoot=False) | pod_context(runAsNonRoot=True), "runAsNonRoot != true"),
        (pod_context(runAsNonRoot=False), "runAsNonRoot != true"),
        (context(runAsUser=0) | {"hostUsers": True}, "runAsUser=0"),
        (pod_context(runAsUser=0), "runAsUser=0"),
        (context(seccompProfile=None), "seccompProfile"),
        (context(procMount="Unmasked") | {"hostUsers": False}, "procMount"),
    ],
)
def test_forbidden_only_by_restricted(spec: Obj, reason: str) -> None:
    assert reasons(spec, "baseline") == []
    assert reasons(spec, "restricted") == [reason]


@pytest.mark.parametrize(
    "spec",
    [
        {"volumes": [{"name": "v", "emptyDir": {}}], "hostNetwork": False},
        container(ports=[{"containerPort": 80}], livenessProbe={"httpGet": {"port": 80}}),
        context(capabilities={"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]}, runAsUser=1),
        context(runAsNonRoot=None) | pod_context(runAsNonRoot=True),
        context(seccompProfile=None) | pod_context(seccompProfile={"type": "Localhost"}),
        context(seLinuxOptions={"type": "container_t", "level": "s0"}),
        {"metadata": {"annotations": {APPARMOR_ANNOTATION + "c": "runtime/default", "note": "unconfined"}}},
        {"metadata": {"annotations": {APPARMOR_ANNOTATION + "c": "localhost/web"}}},
    ],
)
def test_allowed_at_every_level(spec: Obj) -> None:
    assert reasons(spec, "baseline") == reasons(spec, "restricted") == []


@pytest.mark.parametrize(
    ("spec", "allowed_in", "forbidden_in"),
    [
        (context(allowPrivilegeEscalation=None), 7, 8),
        (context(seccompProfile=None), 18, 19),
        (context(capabilities=None), 21, 22),
        (context(runAsUser=0), 22, 23),
        (container(livenessProbe={"httpGet": {"host": "db"}}), 33, 34),
        (container(securityContext={"runAsNonRoot": True}) | {"os": {"name": "windows"}}, 25, 24),
        (pod_context(sysctls=[{"name": "net.ipv4.tcp_rmem"}]), 32, 31),
        (context(seLinuxOptions={"type": "container_engine_t"}), 31, 30),
        (context(runAsUser=0, runAsNonRoot=False) | {"hostUsers": False}, 35, 34),
    ],
)
def test_the_version_selects_the_controls(spec: Obj, allowed_in: int, forbidden_in: int) -> None:
    assert not reasons(spec, "restricted", allowed_in)
    assert reasons(spec, "restricted", forbidden_in)


def namespace(**modes: str) -> Obj:
    labels = {PREFIX + mode.replace("_", "-"): value for mode, value in modes.items()}
    return {"metadata": {"name": "web", "labels": labels}}


def cluster(**modes: str) -> MemoryObjects:
    objects = MemoryObjects()
    objects.put("namespaces", "web", **namespace(**modes))
    objects.put("serviceaccounts", "default", "web")
    return objects


async def effects(validator: AdmissionChain | PodSecurity, sent: AdmissionRequest) -> set[str]:
    found = set()
    try:
        await validator.validate(sent)
    except StatusError as error:
        found.add("denied" if "violates PodSecurity" in error.message else error.reason)
    if sent.warnings:
        found.add("warned")
    if plugin.AUDIT_VIOLATIONS_ANNOTATION in sent.annotations:
        found.add("audited")
    return found


@pytest.mark.parametrize(
    ("modes", "on_pod", "on_template"),
    [
        ({}, set(), set()),
        ({"enforce": "baseline"}, set(), set()),
        ({"enforce": "restricted"}, {"denied"}, {"warned"}),
        ({"enforce": "restricted", "warn": "privileged"}, {"denied"}, set()),
        ({"enforce": "restricted", "enforce_version": "v1.22"}, set(), set()),
        ({"enforce": "restricted", "enforce_version": "v1.22", "warn_version": "latest"}, {"warned"}, {"warned"}),
        ({"enforce": "restricted", "enforce_version": "typo"}, {"denied"}, {"warned"}),
        ({"enforce": "typo"}, {"denied"}, set()),
        ({"warn": "typo"}, set(), set()),
        ({"warn": "restricted"}, {"warned"}, {"warned"}),
        ({"audit": "restricted"}, {"audited"}, {"audited"}),
    ],
)
async def test_modes(modes: dict[str, str], on_pod: set[str], on_template: set[str]) -> None:
    validator = PodSecurity(parts(cluster(**modes)))
    as_root = pod(**context(runAsUser=0))
    assert await effects(validator, request("pods", as_root)) == on_pod
    assert await effects(validator, request("jobs", {"spec": {"template": as_root}}, group="batch")) == on_template


@pytest.mark.parametrize(
    ("subresource", "change", "expected"),
    [
        ("", {"metadata": {"labels": {"a": "b"}}}, set()),
        ("", container(image="new"), {"denied"}),
        ("ephemeralcontainers", {"ephemeralContainers": [{"name": "debug"}]}, {"denied"}),
    ],
)
async def test_a_violating_pod_may_stay_but_run_nothing_new(subresource: str, change: Obj, expected: set[str]) -> None:
    old, new = (pod(hostPID=True, serviceAccountName="default", **fields) for fields in ({}, change))
    update = request("pods", new, old=old, operation=Operation.UPDATE, subresource=subresource)
    assert await effects(build(cluster(enforce="baseline")), update) == expected


@pytest.mark.parametrize(("kind", "name"), [("namespaces", "web"), ("usernames", "jane"), ("runtimeClasses", "vm")])
async def test_the_default_level_applies_unless_exempt(kind: str, name: str) -> None:
    validator = PodSecurity(parts(cluster()))
    header = {"apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration"}
    for exempt, expected in ((name, set()), ("other", {"denied"})):
        config = {**header, "defaults": {"enforce": "baseline"}, "exemptions": {kind: [exempt]}}
        validator.configure(json.dumps(config).encode())
        assert await effects(validator, request("pods", pod(hostPID=True, runtimeClassName="vm"))) == expected


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (None, namespace(enforce="typo"), {"Invalid"}),
        (None, namespace(enforce="baseline", enforce_version="latest"), set()),
        (namespace(), namespace(enforce_version="1.30"), {"Invalid"}),
        (namespace(enforce="typo"), namespace(enforce="typo"), set()),
        (namespace(), namespace(enforce="baseline"), {"warned"}),
        (namespace(enforce="baseline"), namespace(enforce="baseline", enforce_version="v1.30"), {"warned"}),
        (namespace(enforce="restricted"), namespace(enforce="baseline"), set()),
    ],
)
async def test_labelling_a_namespace_with_a_violating_pod(before: Obj | None, after: Obj, expected: set[str]) -> None:
    objects = cluster()
    objects.put("pods", "p", "web", **pod(hostPID=True))
    assert await effects(PodSecurity(parts(objects)), request("namespaces", after, old=before)) == expected


@pytest.mark.parametrize(
    ("spec", "level", "reason"),
    [
        ({"containers": [{"name": "a"}, *context(privileged=True)["containers"]]}, "baseline", "privileged"),
        ({"volumes": [{"name": "a", "emptyDir": {}}, {"name": "b", "hostPath": {}}]}, "baseline", "hostPath volumes"),
        (
            {"volumes": [{"name": "a", "emptyDir": {}}, {"name": "b", "nfs": {}}]},
            "restricted",
            "restricted volume types",
        ),
        (container(ports=[{"containerPort": 80}, {"containerPort": 81, "hostPort": 81}]), "baseline", "hostPort"),
        (
            pod_context(sysctls=[{"name": "kernel.shm_rmid_forced"}, {"name": "kernel.msgmax"}]),
            "baseline",
            "forbidden sysctls",
        ),
        (
            {"metadata": {"annotations": {"a": "b", APPARMOR_ANNOTATION + "c": "unconfined"}}},
            "baseline",
            "forbidden AppArmor profile",
        ),
    ],
)
def test_an_allowed_element_does_not_hide_a_later_violation(spec: Obj, level: str, reason: str) -> None:
    assert reasons(spec, level) == [reason]


async def test_a_second_ephemeral_container_is_checked() -> None:
    debuggers = [{"name": "first"}, {"name": "second", "securityContext": {"privileged": True}}]
    old, new = (pod(ephemeralContainers=debuggers[:count]) for count in (1, 2))
    update = request("pods", new, old=old, operation=Operation.UPDATE, subresource="ephemeralcontainers")
    assert await effects(PodSecurity(parts(cluster(enforce="baseline"))), update) == {"denied"}
