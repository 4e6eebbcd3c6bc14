"""`why`: follows an object's dependencies and reports the root cause and its fix in one sentence."""

import asyncio
import contextlib
import re

import click

from apimachinery import Obj
from apimachinery.errors import StatusError
from apimachinery.jsonpath import find
from kubeclient.rest_mapper import UnknownResourceError
from skiff.ctl import causes
from skiff.ctl.describe.sections import last_seen
from skiff.ctl.failures import CommandError
from skiff.ctl.options import command
from skiff.ctl.owners import owned
from skiff.ctl.pods import selector_of
from skiff.ctl.printing.formats import name_of
from skiff.ctl.session import Session
from skiff.ctl.targets import events_of, list_if_allowed, list_objects, parse

#: Longer than the apiserver's dial timeout of 10 s, whose error tells dropped packets from a silent server.
_PROBE_TIMEOUT_SECONDS = 13.0


@command("why", "words")
async def why_command(session: Session, words: tuple[str, ...]) -> None:
    """Diagnose why an object is not working, and suggest a fix.

    \b
    skiffctl why                   all pods of the namespace
    skiffctl why hello-1           a pod
    skiffctl why deploy/hello      or a service, an ingress, a PVC, a job, a node, …
    """
    targets = parse(words or ["pods"], await session.catalog(), session.namespace, "pods" if len(words) == 1 else "")
    if not (objects := [obj for target in targets for obj in await list_objects(session, target)]):
        raise CommandError(f"there are no pods in {session.namespace}: name an object, such as deploy/hello")
    search, well = Diagnoser(session), list[str]()
    for obj in objects:
        search.seen.clear()
        try:
            await search.look(obj)
            well += [name_of(obj), *search.seen]
        except ProblemFoundError as found:
            sentence, said = found.args
            if session.flags.namespace and obj["metadata"].get("namespace"):
                sentence = sentence.replace("skiffctl", f"skiffctl -n {session.namespace}")
            click.echo(sentence[0].upper() + sentence[1:] + (f"\n  {said}" if said else ""))
    if well:
        click.echo(f"No problems found; checked {', '.join(dict.fromkeys(well))}")


class ProblemFoundError(Exception):
    """A diagnosed problem. Its arguments are the explanation and the component's original message."""


class Diagnoser:
    """Finds why an object is unhealthy. Reads lazily, caches responses, and skips what the user may not read."""

    def __init__(self, session: Session) -> None:
        self._session = session
        #: What was checked, including what could not be read.
        self.seen: list[str] = []
        self._known: dict[tuple[str, ...], list[Obj] | None] = {}
        self._taken: causes.Amounts | None = None

    async def look(self, obj: Obj) -> None:
        """Checks an object and its dependencies. Raises `ProblemFoundError` at the first problem."""
        kind, metadata, spec, status = obj["kind"], obj["metadata"], obj.get("spec") or {}, obj.get("status") or {}
        place, name = metadata.get("namespace", ""), f"{kind.lower()}/{metadata['name']}"
        about = {"it": name, "owner": name, "node": spec.get("nodeName", "") if kind == "Pod" else ""}
        if metadata.get("deletionTimestamp"):
            found = [f"finalizer {one}" for one in metadata.get("finalizers") or ()]
            found += [f"is deleted on {about['node']}"] if about["node"] else causes.status_problems(obj)
            return await self._tell(min(found, key=causes.rank, default=""), about, place)
        if about["node"]:
            return await self._pod(obj)
        if kind == "PersistentVolumeClaim" and spec.get("volumeName"):
            volumes, nodes = await self._read("persistentvolumes", "", spec["volumeName"]), await self._read("nodes")
            await self._tell(causes.lost_node(volumes[0], nodes) if volumes and nodes else "", about, place)
        if status.get("phase") == "Bound" or status.get("completionTime") or spec.get("type") == "ExternalName":
            return None
        for type_, other in causes.needs(obj):
            there = await self._read(type_, place, other)
            await self._tell(f'{type_} "{other}" not found' if there == [] else "", about, place)
            if there and type_ == "services":
                await self._tell(causes.missing_service_port(obj, there[0]), about, place)
            # The route's own problems are reported before the Gateway's.
            is_refused = type_ == "gateways" and causes.status_problems(obj)
            if there and type_ in ("gateways", "services", "persistentvolumeclaims") and not is_refused:
                await self.look(there[0])
        if kind == "Pod":
            return await self._unplaced(obj)
        children: list[Obj] = []
        if kind == "CronJob" and not spec["suspend"]:
            own = owned(await self._read("jobs", place), obj)
            children = sorted(own, key=lambda one: str(one["metadata"]["creationTimestamp"]))[-1:]
        elif spec.get("selector") and (kind == "Service" or "template" in spec):
            children = await self._read("pods", place, labels=selector_of(obj)) or []
        if kind == "Service":  # it works as long as one pod is healthy
            children = [one for one in children if not causes.pod_problems(one, (), self._session.now())] or children
        # A pod that has failed may have its successor already.
        for child in sorted(children, key=lambda one: one["status"].get("phase") == "Failed"):
            if not child["metadata"].get("deletionTimestamp"):
                await self.look(child)
        if kind == "Service":
            return await self._service(obj, children, about)
        wanted = spec.get("replicas", status.get("desiredNumberScheduled", 1))
        found = causes.status_problems(obj)  # also with enough pods: they may all be of the old version
        if not (found or status.get("conditions") or (children and len(children) >= wanted)):
            found = [f"{one['reason']}: {one['message']}" for one in await self._events(obj)]
        return await self._tell(min(found, key=causes.rank, default=""), about, place)

    async def _pod(self, pod: Obj) -> None:
        """A pod that has a node."""
        place, now = pod["metadata"]["namespace"], self._session.now()
        if not causes.pod_problems(pod, (), now):
            return
        found = causes.pod_problems(pod, await self._events(pod), now)
        words, container = min(found, key=lambda one: causes.rank(one[0]))
        about = causes.about(pod, container)
        if causes.LOST in words and (nodes := await self._read("nodes", "", about["node"])):
            await self.look(nodes[0])
        if re.match("(Error|Completed): .*exit code", words):
            path = f"/api/v1/namespaces/{place}/pods/{about['pod']}/log"
            query = {"container": container, "tailLines": "9", "previous": str(bool(about["previous"])).lower()}
            with contextlib.suppress(StatusError):
                log = (await self._session.client.get_bytes(path, query, "*/*")).decode(errors="replace").split("\n")
                words += next((f', after it wrote "{line.strip()}"' for line in reversed(log) if line.strip()), "")
        if "Image" in words.partition(":")[0]:
            if named := re.search('image "([^"]+)"', words):  # that of a volume, perhaps
                about["image"] = named[1]
            others = causes.nodes_with(about["image"], await self._read("nodes") or ())
            if others and about["node"] not in others.split(", "):  # with pullPolicy Always, its own copy is no help
                words = f"Image is only on {others}"
        await self._tell(words, about, place)

    async def _unplaced(self, pod: Obj) -> None:
        """A pod without a node."""
        conditions = {one["type"]: one for one in (pod.get("status") or {}).get("conditions") or ()}
        words = conditions.get("PodScheduled", {}).get("message") or f"not scheduled by {pod['spec']['schedulerName']}"
        words = re.split(r"\. (?:no new claims|preemption)", words)[0]
        if re.search("Insufficient|taint|unschedulable|affinity/selector", words):
            nodes = await self._read("nodes")
            if nodes and "Insufficient" in words and self._taken is None:
                self._taken = causes.requested(await self._read("pods") or ())
            words = causes.unschedulable_reason(pod, words, nodes, self._taken or {}) if nodes else words
        await self._tell(words, causes.about(pod), pod["metadata"]["namespace"])

    async def _service(self, service: Obj, chosen: list[Obj], about: dict[str, str]) -> None:
        """Checks the selector, endpoints and ports of a Service whose pods are healthy."""
        place, name = service["metadata"]["namespace"], service["metadata"]["name"]
        if not service["spec"].get("selector"):
            slices = await self._read("endpointslices", place, labels=f"kubernetes.io/service-name={name}")
            is_empty = slices is not None and not any(one.get("endpoints") for one in slices)
            return await self._tell("no endpoints" if is_empty else "", about, place)
        if (pods := chosen or await self._read("pods", place)) is not None:
            words = "" if chosen else "no pod has all labels that the Service selects"
            await self._tell(causes.selector_mismatch(service, pods) or words, about, place)
        # Simulated pods of other images only listen on the ports that a test configures.
        is_known = "solo://" not in str(chosen) or "skiff.local/" in str(chosen)
        for port in find(".spec.ports[?(@.protocol=='TCP')].port", service) if is_known else ():
            path = f"/api/v1/namespaces/{place}/services/{name}:{port}/proxy/"
            try:
                async with asyncio.timeout(_PROBE_TIMEOUT_SECONDS):
                    await self._session.client.get_bytes(path)
                self.seen.append(f"port {port}, which responds")
            except TimeoutError:
                await self._tell(f"no response from port {port} within {_PROBE_TIMEOUT_SECONDS:.0f} s", about, place)
            except StatusError as error:
                if "services/proxy" in str(error):
                    self.seen.append(f"port {port} (which you may not probe)")
                await self._tell(str(error) if "dial tcp" in str(error) else "", about, place)

    async def _events(self, obj: Obj) -> list[Obj]:
        """Returns an object's Warning events, newest first.

        For a PVC returns all events, since waiting is reported as Normal.
        """
        warnings = "" if obj["kind"] == "PersistentVolumeClaim" else ",type=Warning"
        found = await events_of(self._session, obj, warnings)
        self.seen.append(f"its events{' (which you may not read)' * (found is None)}")
        return sorted(found or (), key=last_seen, reverse=True)

    async def _read(self, word: str, place: str = "", name: str = "", labels: str = "") -> list[Obj] | None:
        """Lists objects, with caching. Returns None if the user may not read them."""
        if (question := (word, place, name, labels)) not in self._known:
            self._known[question] = await list_if_allowed(self._session, *question)
        found = self._known[question]
        self.seen.append(f"{word} ({'which you may not read' if found is None else name or len(found)})")
        return found

    async def _tell(self, words: str, about: dict[str, str], place: str) -> None:
        """Raises ProblemFoundError unless `message` is empty. Suggests similar names for a missing object."""
        if not words:
            return
        if missing := re.search(r'([\w.]+) "([^"]+)" (is )?not found', words):
            with contextlib.suppress(UnknownResourceError):
                type_ = (await self._session.catalog()).find(missing[1])
                names = [one["metadata"]["name"] for one in await self._read(type_.group_resource, place) or ()]
                about |= {"type": type_.kind, "near": causes.suggest_names(missing[2], names)}
        # Our own findings begin in lower case.
        said = f"{about['it']}: {words}" if re.match(r"[A-Z]\w+: \S|\d+/\d+", words) else ""
        raise ProblemFoundError(causes.sentence(words, about), said)
