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
from skiff.ctl.owner_references import controlled_by
from skiff.ctl.pod_lookup import pod_label_selector
from skiff.ctl.printing.formats import format_kind_and_name
from skiff.ctl.session import Session
from skiff.ctl.targets import list_events_for_object, list_if_allowed, list_objects, parse_targets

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
    targets = parse_targets(
        words or ["pods"], await session.rest_mapper(), session.namespace, "pods" if len(words) == 1 else ""
    )
    if not (objects := [obj for target in targets for obj in await list_objects(session, target)]):
        raise CommandError(f"there are no pods in {session.namespace}: name an object, such as deploy/hello")
    diagnoser = Diagnoser(session)
    healthy = list[str]()
    for obj in objects:
        diagnoser.checked.clear()
        try:
            await diagnoser.diagnose(obj)
            healthy += [format_kind_and_name(obj), *diagnoser.checked]
        except ProblemFoundError as problem:
            explanation, original = problem.args
            if session.flags.namespace and obj["metadata"].get("namespace"):
                explanation = explanation.replace("skiffctl", f"skiffctl -n {session.namespace}")
            click.echo(explanation[0].upper() + explanation[1:] + (f"\n  {original}" if original else ""))
    if healthy:
        click.echo(f"No problems found; checked {', '.join(dict.fromkeys(healthy))}")


class ProblemFoundError(Exception):
    """A diagnosed problem. Its arguments are the explanation and the component's original message."""


class Diagnoser:
    """Finds why an object is unhealthy. Reads lazily, caches responses, and skips what the user may not read."""

    def __init__(self, session: Session) -> None:
        self._session = session
        #: What was checked, including what could not be read.
        self.checked: list[str] = []
        self._cache: dict[tuple[str, ...], list[Obj] | None] = {}
        self._requested: causes.RequestsByNode | None = None

    async def diagnose(self, obj: Obj) -> None:
        """Checks an object and its dependencies. Raises `ProblemFoundError` at the first problem."""
        kind, metadata, spec, status = obj["kind"], obj["metadata"], obj.get("spec") or {}, obj.get("status") or {}
        namespace, name = metadata.get("namespace", ""), f"{kind.lower()}/{metadata['name']}"
        values = {"it": name, "owner": name, "node": spec.get("nodeName", "") if kind == "Pod" else ""}
        if metadata.get("deletionTimestamp"):
            problems = [f"finalizer {item}" for item in metadata.get("finalizers") or ()]
            problems += [f"is deleted on {values['node']}"] if values["node"] else causes.status_problems(obj)
            return await self._raise_problem(
                min(problems, key=causes.rank_error_message, default=""), values, namespace
            )
        if values["node"]:
            return await self._diagnose_scheduled_pod(obj)
        if kind == "PersistentVolumeClaim" and spec.get("volumeName"):
            volumes, nodes = await self._read("persistentvolumes", "", spec["volumeName"]), await self._read("nodes")
            await self._raise_problem(
                causes.diagnose_missing_volume_node(volumes[0], nodes) if volumes and nodes else "", values, namespace
            )
        if status.get("phase") == "Bound" or status.get("completionTime") or spec.get("type") == "ExternalName":
            return None
        for type_, dependency_name in causes.dependencies(obj):
            dependency = await self._read(type_, namespace, dependency_name)
            await self._raise_problem(
                f'{type_} "{dependency_name}" not found' if dependency == [] else "", values, namespace
            )
            if dependency and type_ == "services":
                await self._raise_problem(causes.missing_service_port(obj, dependency[0]), values, namespace)
            # The route's own problems are reported before the Gateway's.
            is_rejected = type_ == "gateways" and causes.status_problems(obj)
            if dependency and type_ in ("gateways", "services", "persistentvolumeclaims") and not is_rejected:
                await self.diagnose(dependency[0])
        if kind == "Pod":
            return await self._diagnose_unscheduled_pod(obj)
        children: list[Obj] = []
        if kind == "CronJob" and not spec["suspend"]:
            jobs = controlled_by(await self._read("jobs", namespace), obj)
            children = sorted(jobs, key=lambda item: str(item["metadata"]["creationTimestamp"]))[-1:]
        elif spec.get("selector") and (kind == "Service" or "template" in spec):
            children = await self._read("pods", namespace, labels=pod_label_selector(obj)) or []
        if kind == "Service":  # it works as long as one pod is healthy
            children = [item for item in children if not causes.pod_problems(item, (), self._session.now())] or children
        # A pod that has failed may have its successor already.
        for child in sorted(children, key=lambda item: item["status"].get("phase") == "Failed"):
            if not child["metadata"].get("deletionTimestamp"):
                await self.diagnose(child)
        if kind == "Service":
            return await self._diagnose_service(obj, children, values)
        desired = spec.get("replicas", status.get("desiredNumberScheduled", 1))
        problems = causes.status_problems(obj)  # also with enough pods: they may all be of the old version
        if not (problems or status.get("conditions") or (children and len(children) >= desired)):
            problems = [f"{item['reason']}: {item['message']}" for item in await self._events(obj)]
        return await self._raise_problem(min(problems, key=causes.rank_error_message, default=""), values, namespace)

    async def _diagnose_scheduled_pod(self, pod: Obj) -> None:
        """A pod that has a node."""
        namespace = pod["metadata"]["namespace"]
        now = self._session.now()
        if not causes.pod_problems(pod, (), now):
            return
        problems = causes.pod_problems(pod, await self._events(pod), now)
        message, container = min(problems, key=lambda item: causes.rank_error_message(item[0]))
        values = causes.pod_message_placeholders(pod, container)
        if causes.NODE_LOST_HINT in message and (nodes := await self._read("nodes", "", values["node"])):
            await self.diagnose(nodes[0])
        if re.match("(Error|Completed): .*exit code", message):
            path = f"/api/v1/namespaces/{namespace}/pods/{values['pod']}/log"
            query = {"container": container, "tailLines": "9", "previous": str(bool(values["previous"])).lower()}
            with contextlib.suppress(StatusError):
                log = (await self._session.client.get_bytes(path, query, "*/*")).decode(errors="replace").split("\n")
                message += next((f', after it wrote "{line.strip()}"' for line in reversed(log) if line.strip()), "")
        if "Image" in message.partition(":")[0]:
            if image_match := re.search('image "([^"]+)"', message):  # that of a volume, perhaps
                values["image"] = image_match[1]
            others = causes.nodes_with_image(values["image"], await self._read("nodes") or ())
            if others and values["node"] not in others.split(", "):  # with pullPolicy Always, its own copy is no help
                message = f"Image is only on {others}"
        await self._raise_problem(message, values, namespace)

    async def _diagnose_unscheduled_pod(self, pod: Obj) -> None:
        """A pod without a node."""
        conditions = {item["type"]: item for item in (pod.get("status") or {}).get("conditions") or ()}
        message = (
            conditions.get("PodScheduled", {}).get("message") or f"not scheduled by {pod['spec']['schedulerName']}"
        )
        message = re.split(r"\. (?:no new claims|preemption)", message)[0]
        if re.search("Insufficient|taint|unschedulable|affinity/selector", message):
            nodes = await self._read("nodes")
            if nodes and "Insufficient" in message and self._requested is None:
                self._requested = causes.sum_requests(await self._read("pods") or ())
            message = causes.unschedulable_reason(pod, message, nodes, self._requested or {}) if nodes else message
        await self._raise_problem(message, causes.pod_message_placeholders(pod), pod["metadata"]["namespace"])

    async def _diagnose_service(self, service: Obj, selected: list[Obj], values: dict[str, str]) -> None:
        """Checks the selector, endpoints and ports of a Service whose pods are healthy."""
        namespace = service["metadata"]["namespace"]
        name = service["metadata"]["name"]
        if not service["spec"].get("selector"):
            slices = await self._read("endpointslices", namespace, labels=f"kubernetes.io/service-name={name}")
            is_empty = slices is not None and not any(item.get("endpoints") for item in slices)
            return await self._raise_problem("no endpoints" if is_empty else "", values, namespace)
        if (pods := selected or await self._read("pods", namespace)) is not None:
            message = "" if selected else "no pod has all labels that the Service selects"
            await self._raise_problem(causes.selector_mismatch(service, pods) or message, values, namespace)
        # Simulated pods of other images only listen on the ports that a test configures.
        can_probe = "simcluster://" not in str(selected) or "skiff.local/" in str(selected)
        for port in find(".spec.ports[?(@.protocol=='TCP')].port", service) if can_probe else ():
            path = f"/api/v1/namespaces/{namespace}/services/{name}:{port}/proxy/"
            try:
                async with asyncio.timeout(_PROBE_TIMEOUT_SECONDS):
                    await self._session.client.get_bytes(path)
                self.checked.append(f"port {port}, which responds")
            except TimeoutError:
                await self._raise_problem(
                    f"no response from port {port} within {_PROBE_TIMEOUT_SECONDS:.0f} s", values, namespace
                )
            except StatusError as error:
                if "services/proxy" in str(error):
                    self.checked.append(f"port {port} (which you may not probe)")
                await self._raise_problem(str(error) if "dial tcp" in str(error) else "", values, namespace)

    async def _events(self, obj: Obj) -> list[Obj]:
        """Returns an object's Warning events, newest first.

        For a PVC returns all events, since waiting is reported as Normal.
        """
        warnings = "" if obj["kind"] == "PersistentVolumeClaim" else ",type=Warning"
        events = await list_events_for_object(self._session, obj, warnings)
        self.checked.append(f"its events{' (which you may not read)' * (events is None)}")
        return sorted(events or (), key=last_seen, reverse=True)

    async def _read(self, resource: str, namespace: str = "", name: str = "", labels: str = "") -> list[Obj] | None:
        """Lists objects, with caching. Returns None if the user may not read them."""
        if (key := (resource, namespace, name, labels)) not in self._cache:
            self._cache[key] = await list_if_allowed(self._session, *key)
        objects = self._cache[key]
        self.checked.append(f"{resource} ({'which you may not read' if objects is None else name or len(objects)})")
        return objects

    async def _raise_problem(self, message: str, values: dict[str, str], namespace: str) -> None:
        """Raises ProblemFoundError unless `message` is empty. Suggests similar names for a missing object."""
        if not message:
            return
        if missing := re.search(r'([\w.]+) "([^"]+)" (is )?not found', message):
            with contextlib.suppress(UnknownResourceError):
                type_ = (await self._session.rest_mapper()).find(missing[1])
                names = [item["metadata"]["name"] for item in await self._read(type_.group_resource, namespace) or ()]
                values |= {"type": type_.kind, "near": causes.suggest_names(missing[2], names)}
        # Our own findings begin in lower case.
        original = f"{values['it']}: {message}" if re.match(r"[A-Z]\w+: \S|\d+/\d+", message) else ""
        raise ProblemFoundError(causes.explain(message, values), original)
