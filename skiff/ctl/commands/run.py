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
from skiff.ctl.targets import wait_for_deletion


@command("run", f"streams {CREATE_OPTIONS}")
@click.argument("name")
@click.argument("words", nargs=-1, metavar="[-- ARGUMENT…]")
@click.option("--image", required=True, help="Image to run.")
@click.option("--command", "as_command", is_flag=True, help="Use the arguments as the command instead of args.")
@click.option("--env", multiple=True, help="Environment variable, as NAME=VALUE; may be repeated.")
@click.option("-l", "--labels", default="", help="Labels of the pod.")
@click.option("--annotations", multiple=True, help="Pod annotation, as KEY=VALUE; may be repeated.")
@click.option("--port", default="", help="Port the container listens on.")
@click.option("--expose", is_flag=True, help="Also create a service for the pod.")
@click.option(
    "--restart",
    type=click.Choice(["Always", "OnFailure", "Never"]),
    help="Restart policy. Default: Always, or OnFailure with -i.",
)
@click.option("--image-pull-policy", default="", help="Image pull policy: Always, IfNotPresent or Never.")
@click.option("--privileged", is_flag=True, help="Run the container in privileged mode.")
@click.option("--overrides", default="", help="JSON merge patch to apply to the generated pod.")
@click.option("--attach/--no-attach", default=None, help="Attach to the container once it runs. Implied by -i and -t.")
@click.option("--rm", is_flag=True, help="Delete the pod after it exits.")
@click.option("--pod-running-timeout", default="1m", help="How long to wait for the pod to start.")
async def run_command(session: Session, **given: Any) -> int:
    """Run an image in a pod.

    \b
    skiffctl run -it --rm try --image=skiff.local/toolbox --restart=Never -- sh
    """
    attach = given["attach"] if given["attach"] is not None else given["stdin"] or given["tty"]
    if given["rm"] and not attach:
        raise CommandError("--rm should only be used for attached containers")
    if given["expose"] and attach:
        raise CommandError("--expose cannot be used with attached containers: use skiffctl expose pod/NAME")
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
            await wait_for_deletion(session, target, response["metadata"]["uid"])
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
    """Attaches to the pod and returns its exit code; 0 if it keeps running."""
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
@click.option("--image", default="", help="Image for the debug container.")
@click.option("--target", default="", help="Container whose process namespace the debug container joins.")
@click.option("--profile", type=click.Choice(list(_PROFILES)), default="general", help="Security profile to apply.")
@click.option("--copy-to", default="", help="Create a copy of the pod with this name, and debug that.")
@click.option("--set-image", multiple=True, help="With --copy-to, set images: CONTAINER=IMAGE, or *=IMAGE for all.")
@click.option("--share-processes/--no-share-processes", default=None, help="Share the process namespace in the copy.")
@click.option("--same-node", is_flag=True, help="With --copy-to, run the copy on the same node.")
@click.option("--env", multiple=True, help="Environment variable, as NAME=VALUE; may be repeated.")
@click.option("--image-pull-policy", default="", help="Image pull policy: Always, IfNotPresent or Never.")
@click.option("--attach/--no-attach", default=None, help="Attach to the container once it runs. Implied by -i.")
async def debug_command(session: Session, words: tuple[str, ...], **given: Any) -> None:
    """Debug a pod or node with an ephemeral container, a copy of the pod, or a pod on the node.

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
    """Returns the debug container's name, or "" for a copy that only changes images."""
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
    """Returns the container with a profile's securityContext. `baseline` and `restricted` replace the existing one."""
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
