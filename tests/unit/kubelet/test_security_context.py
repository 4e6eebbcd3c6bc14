"""Each field of a securityContext reaches the runtime, changes nothing else, and defaults to the confined value."""

import pytest
from google.protobuf.json_format import MessageToDict

from apimachinery import Obj
from kubelet.containers import security
from kubelet.containers.config_inputs import NodeProperties
from skiff_pb.cri import runtime_pb2 as cri
from tests.unit.controller_manager.harness import merge
from tests.unit.kubelet.pods import make_pod

#: Without protobuf's zero values: false, the POD namespace mode and the RuntimeDefault profile.
DEFAULT = {
    "namespaceOptions": {"pid": "CONTAINER", "usernsOptions": {"mode": "NODE"}},
    "runAsUser": "7",
    "seccomp": {},
    "maskedPaths": list(security.MASKED_PATHS),
    "readonlyPaths": list(security.READONLY_PATHS),
}
UNMASKED = {"maskedPaths": None, "readonlyPaths": None}
NODE = NodeProperties("n", seccomp_default=True, seccomp_root="/profiles")
LOCALHOST = {"type": "Localhost", "localhostProfile": "web"}


def converted(context: Obj | None, spec: Obj, image: cri.Image | None = None) -> Obj:
    pod = make_pod("a", extra={"a": {"securityContext": context}}, **spec)
    image = image or cri.Image(uid={"value": 7})
    return MessageToDict(security.container_security(pod, pod.spec.containers[0], image, NODE))


@pytest.mark.parametrize(
    ("context", "spec", "change"),
    [
        (None, {}, {}),
        ({"privileged": True}, {}, {"privileged": True, **UNMASKED}),
        ({"procMount": "Unmasked"}, {}, UNMASKED),
        ({"readOnlyRootFilesystem": True}, {}, {"readonlyRootfs": True}),
        ({"capabilities": {"drop": ["ALL"]}}, {}, {"capabilities": {"dropCapabilities": ["ALL"]}}),
        ({"capabilities": {"add": ["KILL"]}}, {}, {"capabilities": {"addCapabilities": ["KILL"]}}),
        (None, {"hostNetwork": True}, {"namespaceOptions": {"network": "NODE"}}),
        (None, {"hostIPC": True}, {"namespaceOptions": {"ipc": "NODE"}}),
        (None, {"hostPID": True}, {"namespaceOptions": {"pid": "NODE"}}),
        (None, {"shareProcessNamespace": True}, {"namespaceOptions": {"pid": None}}),
        (None, {"securityContext": {"supplementalGroups": [1], "fsGroup": 2}}, {"supplementalGroups": ["1", "2"]}),
        (None, {"securityContext": {"supplementalGroupsPolicy": "Strict"}}, {"supplementalGroupsPolicy": "Strict"}),
    ],
)
def test_a_field_changes_only_its_own_setting(context: Obj | None, spec: Obj, change: Obj) -> None:
    assert converted(context, spec) == merge(DEFAULT, change)


@pytest.mark.parametrize(
    ("field", "value", "overridden", "change"),
    [
        ("runAsUser", 1, 0, {"runAsUser": "1"}),
        ("runAsUser", 0, 1, {"runAsUser": "0"}),
        ("runAsGroup", 1, 2, {"runAsGroup": "1"}),
        ("seLinuxOptions", {"level": "s0"}, {"level": "s1"}, {"selinuxOptions": {"level": "s0"}}),
        ("seccompProfile", {"type": "Unconfined"}, LOCALHOST, {"seccomp": {"profileType": "Unconfined"}}),
        (
            "seccompProfile",
            LOCALHOST,
            {"type": "Unconfined"},
            {"seccomp": {"profileType": "Localhost", "localhostRef": "/profiles/web"}},
        ),
        (
            "appArmorProfile",
            LOCALHOST,
            {"type": "Unconfined"},
            {"apparmor": {"profileType": "Localhost", "localhostRef": "web"}},
        ),
    ],
)
def test_a_container_inherits_from_the_pod_or_overrides_it(
    field: str, value: object, overridden: object, change: Obj
) -> None:
    assert converted({}, {"securityContext": {field: value}}) == merge(DEFAULT, change)
    assert converted({field: value}, {"securityContext": {field: overridden}}) == merge(DEFAULT, change)


def test_the_named_user_of_an_image_is_not_replaced_by_root() -> None:
    assert converted({}, {}, cri.Image(username="web")) == merge(DEFAULT, {"runAsUser": None, "runAsUsername": "web"})


@pytest.mark.parametrize(
    ("of_container", "of_pod", "expected"), [(None, True, True), (True, False, True), (False, True, False)]
)
def test_run_as_non_root(of_container: bool | None, of_pod: bool, expected: bool) -> None:
    extra = {"a": {"securityContext": {"runAsNonRoot": of_container}}}
    pod = make_pod("a", extra=extra, securityContext={"runAsNonRoot": of_pod})
    assert security.run_as_non_root(pod, pod.spec.containers[0]) is expected


@pytest.mark.parametrize("privileged", [True, False])
def test_the_sandbox_has_the_pods_user_and_is_privileged_only_if_needed(privileged: bool) -> None:
    extra = {"setup": {"securityContext": {"privileged": privileged}}}
    pod = make_pod("a", init=("setup",), extra=extra, securityContext={"runAsUser": 1, "runAsGroup": 2})
    context = security.sandbox_security(pod)
    assert (context.privileged, context.run_as_user.value, context.run_as_group.value) == (privileged, 1, 2)


def test_a_later_privileged_container_makes_the_sandbox_privileged() -> None:
    pod = make_pod("a", "b", extra={"b": {"securityContext": {"privileged": True}}})
    assert security.sandbox_security(pod).privileged
