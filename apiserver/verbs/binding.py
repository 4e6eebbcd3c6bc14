"""Binds a pod to a node, as the scheduler does."""

from apimachinery import Obj, errors, names, timestamps
from apimachinery.fields import quote
from apimachinery.resources import ResourceInfo
from apiserver.interfaces import Operation
from apiserver.registry.metadata import check_preconditions, put_condition
from apiserver.registry.writer import admission_request
from apiserver.request.exchange import HttpExchange
from apiserver.verbs import decode
from apiserver.verbs.handler_context import HandlerContext, write_of
from kinds.core.binding import validate
from kinds.resources import require

SUCCESS = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201}


async def bind(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    """POST to the subresource of a pod, or to the virtual resource `bindings`."""
    exchange.choose(tables=False)
    write, name = write_of(exchange), exchange.target.name
    binding = await decode.read_object(exchange, require("v1", "bindings"))
    decode.match_url_names(exchange, info, binding)
    metadata, requested_info, subresource = binding["metadata"], info, exchange.target.subresource
    if not name:
        name, info = metadata.get("name") or "", require("v1", "pods")
        metadata.pop("uid", None)  # only the subresource uses the uid as a precondition
    elif metadata.get("name") != name:
        raise errors.bad_request("name in URL does not match name in Binding object")
    check(binding, name)
    if not name:
        raise errors.bad_request("Name parameter required.")
    if wrong := names.path_segment(name):
        raise errors.bad_request(f"Name parameter invalid: {quote(name)}: {';'.join(wrong)}")
    request = admission_request(Operation.CREATE, requested_info, subresource, binding, None, write)
    request.kind = ("", "v1", "Binding")
    await core.writer.admission.mutate(request)
    check(binding, name)  # webhooks may have changed it
    await core.writer.admission.validate(request)
    write.raw = True
    now = timestamps.format(core.clock.now())

    async def change(pod: Obj) -> Obj:
        meant = binding["metadata"]
        check_preconditions(info, pod["metadata"], meant.get("uid") or None, meant.get("resourceVersion") or None)
        return bound(pod, binding, now)

    await core.writer.update(info, exchange.target.namespace, name, change, write, "binding")
    await exchange.answer_object(201, SUCCESS)


def check(binding: Obj, name: str) -> None:
    """Validates a Binding. Raises StatusError 422."""
    if problems := [*validate(binding)]:
        raise errors.invalid("", "Binding", name, problems)


def bound(pod: Obj, binding: Obj, now: str) -> Obj:
    """Assigns the pod to the Binding's node and returns it. Raises StatusError 409 if it is bound, gated or
    terminating.
    """
    metadata, spec = pod["metadata"], pod["spec"]
    name, node = metadata["name"], binding["target"]["name"]
    if metadata.get("deletionTimestamp"):
        cause = f"pod {name} is being deleted, cannot be assigned to a host"
        raise errors.conflict("pods/binding", "", name, cause)
    if spec.get("nodeName"):
        raise errors.conflict("pods/binding", "", name, f'pod {name} is already assigned to node "{spec["nodeName"]}"')
    if spec.get("schedulingGates"):
        raise errors.conflict("pods/binding", "", name, f"pod {name} has non-empty .spec.schedulingGates")
    spec["nodeName"] = node
    for field in ("annotations", "labels"):
        if extra := binding["metadata"].get(field):
            metadata[field] = {**(metadata.get(field) or {}), **extra}
    put_condition(pod, {"type": "PodScheduled", "status": "True", "lastProbeTime": None}, now)
    pod["status"].pop("nominatedNodeName", None)  # obsolete once the pod is bound
    return pod
