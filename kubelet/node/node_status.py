"""Registers the Node, reports its status, and follows changes by others (podCIDR, labels, taints)."""

import asyncio
import logging
from collections.abc import Callable, Sequence

from apimachinery import Obj
from apimachinery.errors import tolerate
from component_base.nft_monitor import watch_chain
from component_base.tasks import wait_at_most
from kinds.parts.resource_validation import is_extended
from kubeclient.failures import failures
from kubeclient.informer import Informer
from kubelet.agent import Agent
from kubelet.api import Api, node_path
from kubelet.cri.client import CriError
from kubelet.events import NORMAL, WARNING
from kubelet.machine import read_disk
from kubelet.node import network, node_object
from kubelet.node.node_object import NodeStatusInputs

log = logging.getLogger(__name__)
#: Seconds between checks while the runtime or network is not ready, so that the node becomes Ready soon after.
UNREADY_POLL = 0.2
IMAGES_SECONDS = 60.0
NETWORK_SECONDS = 30.0
#: How long a runtime may stop responding, e.g. during a restart, before the node becomes NotReady.
RUNTIME_DOWN_SECONDS = 30.0


class NodeStatusManager:
    """Registers the Node, keeps its status up to date, and sets up the pod network for its podCIDR."""

    def __init__(self, agent: Agent, api: Api, port: Callable[[], int], on_node: Callable[[Obj | None], None]) -> None:
        """`port` returns the port of the HTTPS API. `on_node` is called with the new Node after each change."""
        self._agent, self._settings, self._state, self._runtime = agent, agent.settings, agent.state, agent.runtime
        self._clock = agent.clock
        self._api, self._port, self._on_node = api, port, on_node
        self._version = ""
        self._image_list: list[Obj] = []
        self._images_at = -IMAGES_SECONDS
        self._status: Obj = {}
        #: The status as the apiserver has stored it, and the resourceVersions of our last write and the last change.
        self._stored, self._written, self._seen = self._status, 0, 0
        self._reported_at = -agent.settings.node_status_report_frequency
        self._answered_at: float | None = None
        self._extended: dict[str, str] = {}
        self._cidrs: tuple[str, ...] = ()
        self._prepared: tuple[str, ...] = ()
        #: The pod CIDRs that the runtime has accepted; `reconcile_network` retries until it does.
        self._given = ""
        self._is_cordoned = False
        #: True until the apiserver has been queried: the runtime's pod CIDR may belong to an earlier Node object.
        self._is_unsure = False
        self.registered = asyncio.Event()
        agent.state.network_complaint = "runtime network status has not been checked yet"

    async def run(self) -> None:
        """Runs until cancelled: registers the node, then reports its status."""
        self._agent.event(NORMAL, "Starting", "Starting kubelet.")
        if self._settings.pod_cidr:
            await self._set_network([self._settings.pod_cidr])
        self._is_unsure = not self._settings.pod_cidr and self._settings.cni_conf_dir is not None
        await self._look()
        await self._register()
        while True:
            self._state.news.clear()
            await self._look()
            if self._state.uid:
                await self._report()
            ready = not (self._state.network_complaint or self._state.runtime_complaint)
            seconds = self._settings.node_status_update_frequency if ready else UNREADY_POLL
            await wait_at_most(seconds, self._state.news, self._clock)

    async def follow_node(self) -> None:
        name = self._settings.hostname
        await self.registered.wait()
        informer = Informer(self._api, "/api/v1/nodes", Obj, self._clock, {"fieldSelector": f"metadata.name={name}"})
        informer.add_handler(lambda _, node: self._changed(node))
        informer.add_handler(lambda _, node: self._on_node(node))
        await informer.run()

    def _changed(self, node: Obj | None) -> None:
        if node is None:
            # As in upstream: a deleted node is not registered again automatically.
            log.warning("the Node object %s was deleted; restart the kubelet to register it again", self._state.uid)
            self._state.uid, self._cidrs, self._prepared = "", (), ()
            return
        self._state.uid = node["metadata"]["uid"]
        self._state.follow(node)
        if (is_cordoned := bool(node["spec"].get("unschedulable"))) != self._is_cordoned:
            self._is_cordoned = is_cordoned
            self._record_status_event("NodeNotSchedulable" if is_cordoned else "NodeSchedulable")
        capacity = (node.get("status") or {}).get("capacity") or {}
        self._extended = {name: amount for name, amount in capacity.items() if is_extended(name)}
        before, self._seen = self._seen, int(node["metadata"].get("resourceVersion") or 0)
        if not before <= self._seen <= self._written:
            # Another client has written since, or the cluster was restored from a backup. If the status differs, resend
            # ours immediately: the node lifecycle controller taints unresponsive nodes. If we have just written, wait
            # for the next regular update to avoid a write loop.
            status = node.get("status") or {}
            if node_object.comparable_status(status) != node_object.comparable_status(self._stored):
                self._status = status
                if self._clock.monotonic() - self._reported_at >= 1:
                    self._state.news.set()
            self._stored = status
        cidrs = node["spec"].get("podCIDRs") or ([node["spec"]["podCIDR"]] if node["spec"].get("podCIDR") else [])
        if cidrs and tuple(cidrs) != self._cidrs and not self._settings.pod_cidr:
            self._cidrs = tuple(cidrs)
            self._state.news.set()

    async def _set_network(self, cidrs: Sequence[str]) -> None:
        settings = self._settings
        cluster = [c for c in settings.cluster_cidr.split(",") if c]
        await network.prepare(cidrs, settings.cni_conf_dir, settings.root / "cni", cluster)
        self._prepared = tuple(cidrs)
        try:
            if self._given != (text := ",".join(cidrs)):
                await self._runtime.set_pod_cidr(text)
                self._given = text
        except CriError as failure:
            log.debug("failed to update the runtime's podCIDR: %s", failure)

    async def reconcile_network(self) -> None:
        """Reapplies the pod network setup periodically: installing Docker or reloading a firewall blocks
        pod traffic.
        """
        changed = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            group.create_task(watch_chain("filter", "FORWARD", changed.set))
            while True:
                await wait_at_most(NETWORK_SECONDS, changed, self._clock)
                changed.clear()
                if self._prepared:
                    await self._set_network(self._prepared)

    async def _look(self) -> None:
        """Queries the runtime for its status, and sets up the network when the podCIDR is known."""
        if self._cidrs and self._cidrs != self._prepared:
            await self._set_network(self._cidrs)
        state = self._state
        try:
            if not self._version or state.runtime_complaint:
                version = await self._runtime.version()
                self._version = f"{version.runtime_name}://{version.runtime_version.partition('~')[0]}"
                state.runtime_name = version.runtime_name
            response = await self._runtime.status()
        except CriError as failure:
            now = self._clock.monotonic()
            if self._answered_at is None or now - self._answered_at > RUNTIME_DOWN_SECONDS:
                state.runtime_complaint = f"container runtime is down: {failure}"
            return
        self._answered_at = self._clock.monotonic()
        state.handlers = {one.name: one.features for one in response.runtime_handlers}
        state.strict_groups = response.features.supplemental_groups_policy
        conditions = {one.type: one for one in response.status.conditions}
        runtime, net = conditions.get("RuntimeReady"), conditions.get("NetworkReady")
        is_ready = runtime is not None and runtime.status
        state.runtime_complaint = "" if is_ready else "container runtime status check may not have completed yet"
        before, state.network_complaint = state.network_complaint, ""
        if net is not None and not net.status:
            state.network_complaint = (
                f"container runtime network not ready: NetworkReady=false reason:{net.reason} message:{net.message}"
            )
        elif self._is_unsure:
            state.network_complaint = "the node's podCIDR has not been fetched from the apiserver yet"
        if before and not state.network_complaint:
            self._agent.fleet.wake_all()

    async def _report_now(self) -> NodeStatusInputs:
        complaints = [c for c in (self._state.runtime_complaint, self._state.network_complaint) if c]
        if not (pleg := self._agent.pleg).healthy:
            complaints.append(
                f"PLEG is not healthy: pleg was last seen active {pleg.silent_for:.0f}s ago; threshold is 3m0s"
            )
        if self._state.is_shutting_down:
            complaints.append("node is shutting down")
        if self._clock.monotonic() - self._images_at >= IMAGES_SECONDS and not self._state.runtime_complaint:
            listed = await self._runtime.list_images()
            self._images_at = self._clock.monotonic()
            self._image_list = node_object.image_list(([*i.repo_digests, *i.repo_tags], i.size) for i in listed)
        return NodeStatusInputs(
            settings=self._settings,
            machine=self._agent.machine,
            disk=await asyncio.to_thread(read_disk, self._settings.root),
            ips=self._state.ips,
            runtime=self._version,
            complaints=complaints,
            pressures=self._state.pressures,
            images=self._image_list,
            port=self._port(),
            handlers=self._state.handlers,
            strict_groups=self._state.strict_groups,
            volumes=self._agent.csi.in_use(),
            devices=self._agent.devices.plugins.counts(),
            extended=self._extended,
        )

    async def _register(self) -> None:
        delay = 0.1
        while True:
            try:
                await self._register_once()
                self._is_unsure = False
                self.registered.set()
                return
            except failures(CriError) as error:
                self._is_unsure = False  # static pods start without an apiserver, too
                await self._look()
                log.warning("cannot register the node, retrying in %.1f s: %s", delay, error)
                await self._clock.sleep(delay)
                delay = min(delay * 2, 7.0)

    async def _register_once(self) -> None:
        body = node_object.new_node(await self._report_now(), self._clock.now())
        with tolerate(409):
            if self._settings.register_node:
                created = await self._api.create("/api/v1/nodes", body)
                self._accept(created, body["status"])
                if self._settings.cni_conf_dir is not None and not self._settings.pod_cidr:
                    # Pods must wait for this Node's podCIDR: an earlier Node's may have been reassigned.
                    (self._settings.cni_conf_dir / network.FILE).unlink(missing_ok=True)
                    self._state.network_complaint = "the node has no podCIDR yet"
                log.info("registered node %s", self._settings.hostname)
                return
        found = await self._api.get(node_path(self._settings.hostname))
        # Reconcile the machine-derived labels. --node-labels apply only at creation, since users may edit them.
        first = {one for one in self._settings.node_labels if not one.startswith(node_object.TOPOLOGY_LABELS)}
        wanted = {
            key: {k: v for k, v in body["metadata"][key].items() if k not in first and now.get(k) != v}
            for key in ("labels", "annotations")
            for now in [found["metadata"].get(key) or {}]
        }
        if change := {key: value for key, value in wanted.items() if value}:
            await self._api.patch(node_path(self._settings.hostname), {"metadata": change})
        self._accept(found, found.get("status") or {})

    def _accept(self, node: Obj, status: Obj) -> None:
        self._status = status
        self._changed(node)
        self._state.allocatable = dict(status.get("allocatable") or {})
        self._announce(status, {})

    async def _report(self) -> None:
        try:
            report = await self._report_now()
            now = self._clock.now()
            status = node_object.node_status(report, self._status, now)
            due = self._clock.monotonic() - self._reported_at >= self._settings.node_status_report_frequency
            if node_object.comparable_status(status) == node_object.comparable_status(self._status) and not due:
                self._agent.csi.reported(report.volumes)
                return
            patch = node_object.status_patch(status, self._stored)
            response = await self._api.patch(node_path(self._settings.hostname, "status"), patch)
        except failures(CriError) as error:
            log.warning("cannot report the node's status: %s", error)
            return
        self._stored, self._written = response["status"], int(response["metadata"]["resourceVersion"])
        self._announce(status, self._status)
        self._state.allocatable = dict(status["allocatable"])
        self._status, self._reported_at = status, self._clock.monotonic()
        self._agent.csi.reported(report.volumes)

    def _announce(self, status: Obj, before: Obj) -> None:
        for reason in node_object.transitions(status, before) if status.get("conditions") else ():
            self._record_status_event(reason)
        boot, earlier = (one.get("nodeInfo", {}).get("bootID") for one in (status, before))
        if earlier and boot != earlier:
            text = f"Node {self._settings.hostname} has been rebooted, boot id: {boot}"
            self._agent.event(WARNING, "Rebooted", text)

    def _record_status_event(self, reason: str) -> None:
        self._agent.event(NORMAL, reason, f"Node {self._settings.hostname} status is now: {reason}")
