"""`run`: creates one pod from an image, optionally attached to this terminal. `debug`: starts a container with tools in
a pod, in a copy of it, or on a node.
"""

from collections import defaultdict
from dataclasses import replace
from typing import Any

import click

from apimachinery import Obj
from apimachinery.patch import merge_patch
from component_base.flags import parse_mapping
from component_base.rng import suffix, system_rng
from kubeclient.rest import STRATEGIC
from skiff.ctl.commands.create import made
from skiff.ctl.commands.expose import service_of
from skiff.ctl.failures import CommandError
from skiff.ctl.manifests import documents
from skiff.ctl.options import CREATE_OPTIONS, command, names
from skiff.ctl.session import Session, seconds
from skiff.ctl.targets import ObjectTarget, of_type, parse, versions
from skiff.ctl.targets import wait_for_deletion as gone


@command("run", f"streams {CREATE_OPTIONS}")
@click.argument("name")
@click.argument("words", nargs=-1, metavar="[-- ARGUMENT…]")
@click.option("--image", required=True, help="Image to run.")
@click.option("--command", "as_command", is_flag=True, help="The words replace the image's command.")
@click.option("--env", multiple=True, help="NAME=VALUE.")
@click.option("-l", "--labels", default="", help="Labels of the pod.")
@click.option("--annotations", multiple=True, help="KEY=VALUE.")
@click.option("--port", default="", help="Port the container listens on.")
@click.option("--expose", is_flag=True, help="Make a service too.")
@click.option(
    "--restart",
    type=click.Choice(["Always", "OnFailure", "Never"]),
    help="When containers start again; OnFailure with -i, or else Always.",
)
@click.option("--image-pull-policy", default="", help="Always, IfNotPresent or Never.")
@click.option("--privileged", is_flag=True, help="Run privileged.")
@click.option("--overrides", default="", help="JSON that changes the pod.")
@click.option("--attach/--no-attach", default=None, help="Show the output.")
@click.option("--rm", is_flag=True, help="Delete the pod at the end.")
@click.option("--pod-running-timeout", default="1m", help="How long to wait until it runs.")
async def run_command(session: Session, **given: Any) -> int:
    """Run an image in a pod.

    \b
    skiffctl run -it --rm try --image=skiff.local/toolbox --restart=Never -- sh
    """
    attach = given["attach"] if given["attach"] is not None else given["stdin"] or given["tty"]
    if given["rm"] and not attach:
        raise CommandError("--rm should only be used for attached containers")
    if given["expose"] and attach:
        raise CommandError("--expose does not go with attached containers: use skiffctl expose pod/NAME")
    given["restart"] = given["restart"] or ("OnFailure" if given["stdin"] else "Always")
    pod = pod_of(given)
    if given["dry_run"] != "none" or not attach:
        await made(session, pod, given)
        if given["expose"]:
            await made(session, service_of(pod, defaultdict(str, port=given["port"])), given)
        return 0
    target = await of_type(session, "pods", session.namespace, given["name"])
    response = await session.client.create(target.type.path(target.namespace), pod, {"fieldManager": "skiffctl-run"})
    try:
        return await _attend(session, target, given)
    finally:
        if given["rm"]:
            await session.client.delete(target.path)
            await gone(session, target, response["metadata"]["uid"])
            if not given["quiet"]:
                click.echo(f'pod "{given["name"]}" deleted from {target.namespace} namespace')


def container_of(name: str, given: Obj) -> Obj:
    container: Obj = {
        "name": name,
        "image": given["image"],
        "command" if given["as_command"] else "args": list(given["words"]),
        "env": [{"name": key, "value": value} for key, _, value in (one.partition("=") for one in given["env"])],
        "imagePullPolicy": given["image_pull_policy"],
        "stdin": given["stdin"],
        "tty": given["tty"],
    }
    return {key: value for key, value in container.items() if value}


def pod_of(given: Obj) -> Obj:
    container = container_of(given["name"], given)
    if given["port"]:
        container["ports"] = [{"containerPort": int(given["port"])}]
    if given["privileged"]:
        container["securityContext"] = {"privileged": True}
    if given["stdin"]:
        container["stdinOnce"] = True
    labels = parse_mapping(given["labels"]) or {"run": given["name"]}
    metadata: Obj = {"name": given["name"], "labels": labels}
    if given["annotations"]:
        metadata["annotations"] = {key: value for key, _, value in (one.partition("=") for one in given["annotations"])}
    spec = {"containers": [container], "restartPolicy": given["restart"]}
    pod: Obj = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
    if given["overrides"]:
        pod = merge_patch.apply(pod, documents(given["overrides"], "--overrides")[0])
    return pod


async def _attend(session: Session, target: ObjectTarget, given: Obj) -> int:
    """The pod's exit code; 0 if it continues to run."""
    from skiff.ctl.commands.execute import wait_and_attach  # few pods need it, and it takes a while to import

    await wait_and_attach(session, target, given["name"], given, seconds(given["pod_running_timeout"]))
    if given["restart"] == "Always":
        return 0
    async for seen in versions(session, target):
        status = (seen or {}).get("status") or {}
        if seen is None or status.get("phase") == "Succeeded":
            break
        if status.get("phase") == "Failed":
            ended = status["containerStatuses"][0]["state"]["terminated"]
            why = f"({ended.get('reason')})\n{ended.get('message', '')}".rstrip()
            click.echo(f"pod {target.namespace}/{target.name} terminated {why}", err=True)
            return int(ended["exitCode"])
    return 0


_CONFINED = {"capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}}
#: By profile: the capabilities that the container gets, and other fields of its securityContext.
_PROFILES: dict[str, tuple[list[str], Obj]] = {
    "general": (["SYS_PTRACE"], {}),
    "baseline": ([], {}),
    "restricted": ([], {"runAsNonRoot": True, "allowPrivilegeEscalation": False} | _CONFINED),
    "netadmin": (["NET_ADMIN", "NET_RAW"], {}),
    "sysadmin": ([], {"privileged": True}),
}


@command("debug", "container streams")
@click.argument("words", nargs=-1, shell_complete=names("pods"), metavar="POD | node/NAME [-- COMMAND…]")
@click.option("--image", default="", help="Image with the tools.")
@click.option("--target", default="", help="Container whose processes to see.")
@click.option("--profile", type=click.Choice(list(_PROFILES)), default="general", help="What the container may do.")
@click.option("--copy-to", default="", help="Leave the pod alone, and work in a copy with this name.")
@click.option("--set-image", multiple=True, help="Other images in the copy: CONTAINER=IMAGE, or *=IMAGE for all.")
@click.option("--share-processes/--no-share-processes", default=None, help="Containers of the copy see each other.")
@click.option("--same-node", is_flag=True, help="The copy runs on the same node.")
@click.option("--env", multiple=True, help="NAME=VALUE.")
@click.option("--image-pull-policy", default="", help="Always, IfNotPresent or Never.")
@click.option("--attach/--no-attach", default=None, help="Show the output; with -i, this is the default.")
async def debug_command(session: Session, words: tuple[str, ...], **given: Any) -> None:
    """Look into a pod or a node with the tools of another image.

    \b
    skiffctl debug -it hello-1 --image=skiff.local/toolbox --target=web
    skiffctl debug -it hello-1 --copy-to=try --container=web -- sh
    skiffctl debug -it node/one --image=skiff.local/toolbox
    """
    dashed = len(words) - click.get_current_context().meta["skiff.dashed"]
    given |= {"words": words[dashed:], "as_command": True}
    if not given["image"] and not given["copy_to"]:
        raise CommandError("you must specify --image when not using --copy-to.")
    if given["copy_to"] and given["target"]:
        raise CommandError("--target is incompatible with --copy-to. Use --share-processes instead.")
    catalog = await session.catalog()
    for target in parse(words[:dashed], catalog, session.namespace, "pods"):
        obj = await session.client.get(target.path)
        if obj["kind"] not in ("Pod", "Node"):
            raise CommandError(f'"{target.type.api_version}, Kind={obj["kind"]}" not supported by debug')
        place, name = ObjectTarget(catalog.find("pods"), session.namespace), _name(obj, given)
        if obj["kind"] == "Pod" and not given["copy_to"]:
            container = _granted(container_of(name, given), given["profile"])
            patch = {"spec": {"ephemeralContainers": [container | {"targetContainerName": given["target"]}]}}
            pod = await session.client.patch(f"{target.path}/ephemeralcontainers", patch, STRATEGIC)
        else:
            body = _copy(obj, name, given) if obj["kind"] == "Pod" else _on_node(obj, name, given)
            pod = await session.client.create(place.path, {"apiVersion": "v1", "kind": "Pod", **body})
        if name and (given["stdin"] if given["attach"] is None else given["attach"]):
            from skiff.ctl.commands.execute import wait_and_attach

            await wait_and_attach(session, replace(place, name=pod["metadata"]["name"]), name, given)


def _name(obj: Obj, given: Obj) -> str:
    """The container's; none if the only difference of a copy are its images."""
    if given["container"] or obj["kind"] == "Node":
        return given["container"] or "debugger"
    if not given["image"]:
        if not given["set_image"]:
            raise CommandError("you must specify --image, --set-image or an existing --container.")
        return ""
    name = f"debugger-{suffix(system_rng())}"
    if not given["quiet"]:
        click.echo(f"Defaulting debug container name to {name}.")
    return name


def _granted(container: Obj, profile: str) -> Obj:
    """The container with the rights of a profile; some take away what it had."""
    more, fields = _PROFILES[profile]
    context = fields if profile in ("baseline", "restricted") else (container.get("securityContext") or {}) | fields
    if more:
        have = context.get("capabilities") or {}
        context = context | {"capabilities": have | {"add": [*(have.get("add") or ()), *more]}}
    return container | {"securityContext": context or None}


def _copy(pod: Obj, name: str, given: Obj) -> Obj:
    metadata, spec = {"name": given["copy_to"]}, pod["spec"]
    images = parse_mapping(",".join(given["set_image"]))
    every = [one | {"image": images.get(one["name"], images.get("*", one["image"]))} for one in spec["containers"]]
    if name:
        probes = ("livenessProbe", "readinessProbe", "startupProbe")
        every = [{key: value for key, value in one.items() if key not in probes} for one in every]
        if name not in [one["name"] for one in every]:
            every.append({"name": name})
        words: Obj = {"args": []} if given["words"] else {}
        changes = {"stdin": False, "tty": False} | words | container_of(name, given)
        every = [_granted(one | changes, given["profile"]) if one["name"] == name else one for one in every]
    else:
        metadata |= {key: pod["metadata"].get(key) for key in ("labels", "annotations")}
    shares = given["share_processes"]
    if shares is None:
        shares = spec.get("shareProcessNamespace", bool(name) or None)
    gone = ("ephemeralContainers", "" if given["same_node"] else "nodeName")
    spec = {key: value for key, value in spec.items() if key not in gone}
    return {"metadata": metadata, "spec": spec | {"containers": every, "shareProcessNamespace": shares}}


def _on_node(node: Obj, name: str, given: Obj) -> Obj:
    """A pod in the node's own namespaces, with its files below /host, as far as the profile allows."""
    where, profile, container = node["metadata"]["name"], given["profile"], container_of(name, given)
    spec: Obj = {"nodeName": where, "restartPolicy": "Never", "tolerations": [{"operator": "Exists"}]}
    if profile != "general":
        container = _granted(container, profile)
    if profile in ("general", "netadmin", "sysadmin"):
        spec |= {"hostNetwork": True, "hostPID": True, "hostIPC": True}
    if profile in ("general", "sysadmin"):
        spec["volumes"] = [{"name": "host-root", "hostPath": {"path": "/"}}]
        container["volumeMounts"] = [{"name": "host-root", "mountPath": "/host"}]
    pod = f"node-debugger-{where}-{suffix(system_rng())}"
    if not given["quiet"]:
        click.echo(f"Creating debugging pod {pod} with container {name} on node {where}.")
    labels = {"app.kubernetes.io/managed-by": "kubectl-debug"}
    return {"metadata": {"name": pod, "labels": labels}, "spec": spec | {"containers": [container]}}
