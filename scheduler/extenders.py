"""Scheduler extenders: HTTP webhooks that filter and score nodes, review preemption victims, and may bind pods.

The protocol is `k8s.io/kube-scheduler/extender/v1`; field names in responses are case-insensitive.
"""

import asyncio
import json
import logging
from base64 import b64decode
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeVar

import msgspec

from apimachinery import Obj
from apimachinery.errors import StatusError
from component_base import durations
from kubeclient.failures import failures
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from scheduler.arrays import Mask, Scores, np
from scheduler.binding import SchedulerClient
from scheduler.cache import Cache
from scheduler.node_table import NodeTable
from scheduler.plugins import MAX_SCORE, FilterResult
from scheduler.pod_info import PodInfo
from scheduler.preemption import Preemption
from scheduler.views import Pod

log = logging.getLogger(__name__)
T = TypeVar("T")
#: The best score that an extender gives.
MAX_EXTENDER_SCORE = 10
#: In addition to the nodes of the request, which a filter returns, possibly indented.
MAX_RESPONSE_BYTES = 16 << 20


class ExtenderError(ValueError):
    """An extender call failed; the pod is retried later."""


class ExtenderResult:
    """The extenders' results as a plugin: a reason (possibly "") for each rejected node, and scores."""

    name = "Extender"

    def __init__(self, refused: Mapping[str, str], scores: Mapping[str, float]) -> None:
        self._refused, self._scores = refused, scores

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        reasons: dict[str, Mask] = {}
        for node in table.rows.keys() & self._refused:  # a node may have been deleted during the call
            reasons.setdefault(self._refused[node], np.zeros(table.size, dtype=np.bool_))[table.rows[node]] = True
        return FilterResult(reasons)

    def score(self, pod: PodInfo, table: NodeTable, feasible: Mask) -> Scores:
        found = np.zeros(table.size)
        for node in table.rows.keys() & self._scores:
            found[table.rows[node]] = self._scores[node]
        return found


class Extender:
    """The HTTP client for one configured extender. The constructor raises ValueError and KubeConfigError."""

    def __init__(self, config: Obj) -> None:
        self.said = config
        self._managed = {one["name"] for one in config["managedResources"]}
        self._seconds = durations.parse_duration(config["httpTimeout"]) or 5.0
        tls = config["tlsConfig"]
        ca, certificate, key = (_pem(tls, name) for name in ("ca", "cert", "key"))
        trusts_all = tls["insecure"] or (config["enableHTTPS"] and ca is None)
        server = KubeConfig(config["urlPrefix"], ca, certificate, key, insecure=trusts_all)
        self._client = RestClient(replace(server, tls_server_name=tls["serverName"]))

    def is_for(self, pod: Pod, verb: str) -> bool:
        amounts = [one.resources for one in (*pod.spec.containers, *pod.spec.initContainers)]
        requested = {name for one in amounts for name in (*one.requests, *one.limits)}
        return bool(self.said[verb]) and (not self._managed or not self._managed.isdisjoint(requested))

    async def ask(self, verb: str, body: Obj, read: Callable[[Any], T]) -> T:
        """Calls the extender and passes its response, with lower-cased keys, to `parse`. Raises ExtenderError."""
        action, head = self.said[verb], {"Content-Type": "application/json"}
        url = f"{self.said['urlPrefix'].rstrip('/')}/{action}"
        try:
            async with asyncio.timeout(self._seconds):
                content = msgspec.json.encode(body)
                limit = MAX_RESPONSE_BYTES + 4 * len(content)
                reply = await self._client.request("POST", f"/{action}", content=content, headers=head, max_bytes=limit)
            if (code := reply.status) == 200:
                response = _lowered(json.loads(reply.content))
                if isinstance(response, dict) and response.get("error"):
                    raise ExtenderError(response["error"])
                return read(response)
        except StatusError as error:
            code = error.code
        except ExtenderError:
            raise
        except TimeoutError:
            raise ExtenderError(f'Post "{url}": context deadline exceeded') from None
        except (AttributeError, KeyError, TypeError) as error:
            raise ExtenderError(f'Post "{url}": malformed response: {error!r}') from error
        except failures(ValueError) as error:
            raise ExtenderError(f'Post "{url}": {error}') from error
        raise ExtenderError(f"failed {action} with extender at URL {url}, code {code}")

    @contextmanager
    def suppress_if_ignorable(self) -> Iterator[None]:
        """Logs and suppresses ExtenderError if the extender is `ignorable`."""
        try:
            yield
        except ExtenderError as error:
            if not self.said["ignorable"]:
                raise
            log.info("skipping ignorable extender: %s", error)


class Extenders:
    """All configured extenders, called in order."""

    def __init__(self, cluster: SchedulerClient, every: Sequence[Extender]) -> None:
        self._cluster, self._every = cluster, every

    def concern(self, pod: PodInfo) -> bool:
        return any(one.is_for(pod.pod, verb) for one in self._every for verb in ("filterVerb", "prioritizeVerb"))

    async def judge(
        self, pod: PodInfo, table: NodeTable, nodes: Sequence[str]
    ) -> tuple[ExtenderResult, ExtenderResult]:
        """Calls the filter and prioritize verbs. Returns the full result, and the part that preemption
        cannot change.
        """
        whole, shown = await self._cluster.read(pod.pod.path), dict[str, Obj]()
        if not all(one.said["nodeCacheCapable"] for one in self._every):
            listed = await self._cluster.read("/api/v1/nodes?resourceVersion=0")
            shown = {one["metadata"]["name"]: one for one in listed["items"]}
        kept, failed, unresolvable = list(nodes), dict[str, str](), dict[str, str]()

        async def ask(one: Extender, verb: str, read: Callable[[Any], T]) -> T:
            body: Obj = {"Pod": whole, "Nodes": None, "NodeNames": kept}
            if not one.said["nodeCacheCapable"]:
                items = [shown[name] for name in kept if name in shown]
                body |= {"Nodes": {"metadata": {}, "items": items}, "NodeNames": None}
            return await one.ask(verb, body, read)

        def passing(answer: Obj) -> list[str]:
            names = answer.get("nodenames")
            if names is None:
                names = [node["metadata"]["name"] for node in answer.get("nodes", {}).get("items", ())]
            if unknown := set(names).difference(kept):
                raise ExtenderError(f'extender returned the node "{min(unknown)}", which was not in the request')
            failed.update(answer.get("failednodes", {}))
            unresolvable.update(answer.get("failedandunresolvablenodes", {}))
            return list(names)

        for one in self._every:
            if kept and one.is_for(pod.pod, "filterVerb"):
                with one.suppress_if_ignorable():
                    kept = await ask(one, "filterVerb", passing)
        scores = dict.fromkeys(kept, 0.0)
        for one in self._every if len(kept) > 1 else ():
            if one.is_for(pod.pod, "prioritizeVerb"):
                factor = one.said["weight"] * MAX_SCORE / MAX_EXTENDER_SCORE
                try:
                    given = await ask(
                        one, "prioritizeVerb", lambda answer: {x["host"]: int(x["score"]) for x in answer}
                    )
                    scores = {node: score + factor * given.get(node, 0) for node, score in scores.items()}
                except ExtenderError as error:
                    log.info("extender failed to prioritize nodes: %s", error)
        rejected = {node: unresolvable.get(node, failed.get(node, "")) for node in table.rows if node not in scores}
        for_ever = {node: "" for node in rejected.keys() & nodes if node in unresolvable or node not in failed}
        return ExtenderResult(rejected, scores), ExtenderResult(for_ever, {})

    async def displace(self, pod: PodInfo, candidates: Sequence[Preemption], cache: Cache) -> Sequence[Preemption]:
        """Calls the preempt verb and returns the candidate nodes and victims that the extenders accept."""
        for extender in self._every:
            if not candidates or not extender.is_for(pod.pod, "preemptVerb"):
                continue
            is_brief, is_ignorable = extender.said["nodeCacheCapable"], extender.said["ignorable"]

            def agreed(answer: Obj, is_ignorable: bool = is_ignorable) -> list[Preemption]:
                left = []
                for node, those in answer.get("nodenametometavictims", {}).items():
                    if victims := [cache.on_node[node][other["uid"]] for other in those.get("pods", ())]:
                        left.append(Preemption(node, victims, those.get("numpdbviolations", 0)))
                    elif not is_ignorable:
                        raise ExtenderError(f'expected at least one victim pod on node "{node}"')
                return left

            with extender.suppress_if_ignorable():
                body: Obj = {"Pod": await self._cluster.read(pod.pod.path)}
                body |= {"NodeNameToVictims": None, "NodeNameToMetaVictims": None}
                victims = body["NodeNameToMetaVictims" if is_brief else "NodeNameToVictims"] = {}
                for each in candidates:
                    pods = [
                        {"UID": other.uid} if is_brief else await self._cluster.read(other.pod.path)
                        for other in each.victims
                    ]
                    victims[each.node] = {"Pods": pods, "NumPDBViolations": each.protected}
                candidates = await extender.ask("preemptVerb", body, agreed)
        return candidates

    async def bind(self, pod: Pod, node: str) -> bool:
        """Lets an extender bind the pod. Returns whether any did."""
        meta = pod.metadata
        body = {"PodName": meta.name, "PodNamespace": meta.namespace, "PodUID": meta.uid, "Node": node}
        for one in self._every:
            if one.is_for(pod, "bindVerb"):
                with one.suppress_if_ignorable():
                    return await one.ask("bindVerb", body, lambda answer: True)
        return False


def _pem(tls: Obj, name: str) -> bytes | None:
    """`caData` or the contents of `caFile`, and so on."""
    if tls[f"{name}Data"]:
        return b64decode(tls[f"{name}Data"], validate=True)
    try:
        return Path(file).read_bytes() if (file := tls[f"{name}File"]) else None
    except OSError as error:
        raise ValueError(f"{name}File: {file}: {error.strerror}") from None


def _lowered(value: Any) -> Any:
    """Recursively lower-cases keys and drops null values. Node names are lower case already."""
    if isinstance(value, list):
        return [_lowered(one) for one in value]
    if isinstance(value, dict):
        return {name.lower(): _lowered(one) for name, one in value.items() if one is not None}
    return value
