"""Admission plugins that only run if --enable-admission-plugins names them."""

import logging
from typing import Any

import pytest

from apimachinery import Obj
from apimachinery.errors import StatusError
from apiserver.admission.chain import AdmissionChain
from apiserver.admission.options import ALL_ORDERED_PLUGINS
from apiserver.interfaces import Operation
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import START, MemoryObjects, info
from tests.unit.apiserver.test_admission import admit, build, expect_rejection, pod, request

SETTINGS: Obj = {"metadata": {"name": "c"}}
MEMORY_PRESSURE = {"key": "node.kubernetes.io/memory-pressure", "operator": "Exists", "effect": "NoSchedule"}


@pytest.fixture
def objects() -> MemoryObjects:
    objects = MemoryObjects(ManualClock(START))
    objects.put("namespaces", "web", status={"phase": "Active"})
    objects.put("serviceaccounts", "default", "web", automountServiceAccountToken=False)
    return objects


def only(objects: MemoryObjects, *names: str, file: object = "") -> AdmissionChain:
    """A chain of only these plugins, so that no other one completes or rejects the object. `file` configures them."""
    known = (plugin if isinstance(plugin, str) else plugin.name for plugin in ALL_ORDERED_PLUGINS)
    others = ",".join(name for name in known if name not in names)
    chosen = f"--enable-admission-plugins={','.join(names)}", f"--disable-admission-plugins={others}"
    return build(objects, *chosen, f"--admission-control-config-file={file}")


def annotate(objects: MemoryObjects, **annotations: str) -> None:
    prefixed = {f"scheduler.alpha.kubernetes.io/{name.replace('_', '-')}": text for name, text in annotations.items()}
    objects.put("namespaces", "web", metadata={"annotations": prefixed}, status={"phase": "Active"})


def test_plugins_are_off_by_default(objects: MemoryObjects) -> None:
    off = {
        plugin.name: plugin
        for plugin in ALL_ORDERED_PLUGINS
        if not isinstance(plugin, str) and not plugin.enabled_by_default
    }
    assert len(off) == 13
    assert not off.keys() & {plugin.name for plugin in build(objects).plugins}
    for name, plugin in off.items():
        if plugin.lacks_configuration:
            with pytest.raises(ValueError, match=f"{name} requires --admission-control-config-file"):
                only(objects, name)
        else:
            assert [plugin.name for plugin in only(objects, name).plugins] == [name]


@pytest.mark.parametrize("name", ["PodGroupProtection", "PodGroupWorkloadExists", "JobValidation"])
def test_some_are_known_and_do_nothing(objects: MemoryObjects, caplog: pytest.LogCaptureFixture, name: str) -> None:
    with caplog.at_level(logging.WARNING):
        assert only(objects, name).plugins == ()
    assert f"{name} is not implemented" in caplog.text


async def test_always_admit_and_always_deny(objects: MemoryObjects) -> None:
    await admit(only(objects, "AlwaysAdmit"), request("configmaps", SETTINGS))
    deny = only(objects, "AlwaysDeny")
    for operation in Operation:
        error = await expect_rejection(deny, request("configmaps", SETTINGS, operation=operation))
        assert (error.code, error.message) == (
            403,
            'configmaps "c" is forbidden: admission control is denying all modifications',
        )


class TestNamespaceAutoProvision:
    async def test_missing_namespace_is_created(self, objects: MemoryObjects) -> None:
        chain = build(objects, "--enable-admission-plugins=NamespaceAutoProvision")
        await admit(chain, request("configmaps", SETTINGS, namespace="new"))
        assert objects.get(info("namespaces"), "", "new") is not None

    async def test_uncached_namespace_is_unchanged(self, objects: MemoryObjects) -> None:
        objects.hidden = {"web"}
        await admit(only(objects, "NamespaceAutoProvision"), request("configmaps", SETTINGS))
        assert objects.writes == 0

    async def test_dry_run_creates_nothing(self, objects: MemoryObjects) -> None:
        requested = request("configmaps", SETTINGS, namespace="new")
        requested.dry_run = True
        await admit(only(objects, "NamespaceAutoProvision"), requested)
        assert objects.writes == 0


@pytest.mark.parametrize("operation", [Operation.CREATE, Operation.UPDATE, Operation.DELETE])
async def test_nothing_happens_in_absent_namespaces(objects: MemoryObjects, operation: Operation) -> None:
    chain = only(objects, "NamespaceExists")
    await admit(chain, request("configmaps", SETTINGS, operation=operation))
    await admit(chain, request("namespaces", {"metadata": {"name": "new"}}, operation=operation, namespace="new"))
    error = await expect_rejection(chain, request("configmaps", SETTINGS, operation=operation, namespace="new"))
    assert (error.code, error.message) == (404, 'namespaces "new" not found')


class TestAlwaysPullImages:
    def made(self, image: str, policy: str) -> Obj:
        containers = [{"name": "c", "image": image, "imagePullPolicy": policy}]
        volumes = [{"name": "v", "image": {"reference": "data", "pullPolicy": policy}}, {"name": "e", "emptyDir": {}}]
        return pod(containers=containers, initContainers=[{"name": "i", "image": image}], volumes=volumes)

    async def test_pull_policy_is_set_to_always(self, objects: MemoryObjects) -> None:
        spec = (await admit(only(objects, "AlwaysPullImages"), request("pods", self.made("a", "Never"))))["spec"]
        assert [container["imagePullPolicy"] for container in (*spec["containers"], *spec["initContainers"])] == [
            "Always"
        ] * 2
        assert spec["volumes"][0]["image"]["pullPolicy"] == "Always"

    async def test_pods_that_run_already_change_with_new_images_only(self, objects: MemoryObjects) -> None:
        chain, old = only(objects, "AlwaysPullImages"), self.made("a", "Never")
        for image, policy in (("a", "Never"), ("b", "Always")):
            requested = request("pods", self.made(image, "Never"), old=old, operation=Operation.UPDATE)
            assert (await admit(chain, requested))["spec"]["containers"][0]["imagePullPolicy"] == policy

    async def test_later_pull_policy_change_is_denied(self, objects: MemoryObjects) -> None:
        requested = request("pods", pod(containers=[{"name": "c", "imagePullPolicy": "Never"}]))
        with pytest.raises(StatusError) as caught:
            await only(objects, "AlwaysPullImages").validate(requested)
        assert caught.value.message == (
            'pods "p" is forbidden: spec.containers[0].imagePullPolicy: Unsupported value: "Never": '
            'supported values: "Always"'
        )


class TestPodNodeSelector:
    async def test_pods_get_namespace_node_selector(self, objects: MemoryObjects) -> None:
        annotate(objects, node_selector="disk=ssd, zone = a")
        chain = only(objects, "PodNodeSelector")
        created = await admit(chain, request("pods", pod(nodeSelector={"zone": "a", "cpu": "x"})))
        assert created["spec"]["nodeSelector"] == {"disk": "ssd", "zone": "a", "cpu": "x"}
        error = await expect_rejection(chain, request("pods", pod(nodeSelector={"zone": "b"})))
        assert (error.code, error.message) == (
            403,
            'pods "p" is forbidden: pod node label selector conflicts with its namespace node label selector',
        )

    async def test_without_annotation_pods_stay_as_they_are(self, objects: MemoryObjects) -> None:
        assert "nodeSelector" not in (await admit(only(objects, "PodNodeSelector"), request("pods", pod())))["spec"]

    @pytest.mark.parametrize(
        ("selector", "said"),
        [
            ("disk", "invalid selector: [disk]"),
            ("a=b=c", "invalid selector: [a b c]"),
            ("-=b", '<nil>: Invalid value: "-": name part must consist of'),
            ("a=-", '[a]: Invalid value: "-": a valid label must be'),
        ],
    )
    async def test_a_wrong_annotation_is_quoted(self, objects: MemoryObjects, selector: str, said: str) -> None:
        annotate(objects, node_selector=selector)
        error = await expect_rejection(only(objects, "PodNodeSelector"), request("pods", pod()))
        assert error.message.startswith(said)


async def test_pods_keep_others_off_nodes_only(objects: MemoryObjects) -> None:
    def apart(key: str) -> Obj:
        terms = [{"topologyKey": key}]
        return pod(affinity={"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}})

    chain = only(objects, "LimitPodHardAntiAffinityTopology")
    await admit(chain, request("pods", pod()))
    await admit(chain, request("pods", apart("kubernetes.io/hostname")))
    assert (await expect_rejection(chain, request("pods", apart("zone")))).code == 403


async def test_extended_resource_adds_toleration(objects: MemoryObjects) -> None:
    amounts = {"requests": {"cpu": "1", "example.com/gpu": "1", "hugepages-2Mi": "2Mi"}}
    step = {"name": "i", "resources": {"requests": {"example.com/disk": "1"}}}
    requested = request("pods", pod(containers=[{"name": "c", "resources": amounts}], initContainers=[step]))
    chain = only(objects, "ExtendedResourceToleration")
    expected = [{"key": f"example.com/{x}", "operator": "Exists", "effect": "NoSchedule"} for x in ("disk", "gpu")]
    assert (await admit(chain, requested))["spec"]["tolerations"] == expected
    assert (await admit(chain, requested))["spec"]["tolerations"] == expected


class TestPodTolerationRestriction:
    @pytest.fixture
    def chain(self, objects: MemoryObjects) -> AdmissionChain:
        return only(objects, "PodTolerationRestriction")

    async def tolerated(self, chain: AdmissionChain, *own: Obj, **spec: Any) -> list[Obj]:
        created = await admit(chain, request("pods", pod(tolerations=list(own), **spec)))
        return list(created["spec"]["tolerations"])

    async def test_a_namespace_adds_its_own(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        annotate(objects, defaultTolerations='[{"key": "a", "operator": "Exists"}]')
        mine = {"key": "b", "operator": "Equal", "value": "c"}
        assert await self.tolerated(chain, mine) == [mine, {"key": "a", "operator": "Exists"}]

    async def test_broader_toleration_is_kept(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        annotate(objects, defaultTolerations='[{"key": "a", "operator": "Exists"}]')
        narrow = {"key": "a", "operator": "Equal", "value": "c", "effect": "NoSchedule"}
        assert await self.tolerated(chain, narrow) == [{"key": "a", "operator": "Exists"}]
        everything = {"operator": "Exists"}
        assert await self.tolerated(chain, everything) == [everything]

    async def test_memory_request_tolerates_memory_pressure(self, chain: AdmissionChain) -> None:
        containers = [{"name": "c", "resources": {"requests": {"memory": "1Gi"}}}]
        assert await self.tolerated(chain, containers=containers) == [MEMORY_PRESSURE]

    @pytest.mark.parametrize(
        ("own", "passes"),
        [
            ({"key": "a", "operator": "Equal", "value": "b", "effect": "NoExecute", "tolerationSeconds": 9}, True),
            ({"key": "a", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 11}, False),
            ({"key": "a", "operator": "Exists", "effect": "NoExecute"}, False),
            ({"key": "a", "operator": "Exists", "effect": "NoSchedule"}, False),
            ({"key": "b", "operator": "Equal", "value": "x"}, True),
            ({"key": "b", "operator": "Equal", "value": "y"}, False),
            ({"key": "c", "operator": "Exists"}, False),
        ],
    )
    async def test_a_namespace_sets_the_limits(
        self, objects: MemoryObjects, chain: AdmissionChain, own: Obj, passes: bool
    ) -> None:
        seconds = '{"key": "a", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 10}'
        annotate(objects, tolerationsWhitelist=f'[{seconds}, {{"key": "b", "value": "x"}}]')
        if passes:
            assert await self.tolerated(chain, own) == [own]
            return
        error = await expect_rejection(chain, request("pods", pod(tolerations=[own])))
        assert error.message == (
            "pod tolerations (possibly merged with namespace default tolerations) conflict with its namespace whitelist"
        )

    async def test_a_wrong_annotation_is_named(self, objects: MemoryObjects, chain: AdmissionChain) -> None:
        annotate(objects, defaultTolerations="[{")
        error = await expect_rejection(chain, request("pods", pod()))
        assert error.message.startswith(
            "annotation scheduler.alpha.kubernetes.io/defaultTolerations of namespace web: "
        )
