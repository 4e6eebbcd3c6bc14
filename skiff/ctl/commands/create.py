"""`create`: from files with `-f`, or one object of a few kinds from flags."""

import base64
import json
import os
import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import wraps
from pathlib import Path
from typing import Any

import click
from cryptography.exceptions import UnsupportedAlgorithm

from apimachinery import Obj
from skiff.ctl.command_line import CommandGroup
from skiff.ctl.editing import edit_object
from skiff.ctl.failures import CommandError
from skiff.ctl.options import CREATE_OPTIONS, command, group, split_commas
from skiff.ctl.printing.formats import printer, report
from skiff.ctl.session import Session, seconds
from skiff.ctl.targets import at, for_creation, lasting, manifests
from skiff.ctl.three_way_merge import with_last_applied

_RBAC = "rbac.authorization.k8s.io"
Body = Callable[[Session, str, Obj], Awaitable[Obj]]


@group("create", f"files selector {CREATE_OPTIONS}")
@click.option("--edit", is_flag=True, help="Edit each object in $EDITOR before creating it.")
@click.option("--raw", default="", hidden=True)
async def create_command(session: Session, **given: Any) -> None:
    """Create objects from files or flags.

    \b
    skiffctl create -f hello.yaml
    skiffctl create deployment web --image=skiff.local/toolbox
    """
    if given["raw"]:
        if given["edit"]:
            raise CommandError("--raw and --edit are mutually exclusive")
        await send_raw(session, "POST", given)
        return
    if not given["filename"] and not given["kustomize"]:
        raise CommandError("must specify one of -f and -k")
    for place, obj in manifests(session, given):
        with session.failures.at(place):
            if given["edit"]:
                await edit_object(obj, lambda edited: made(session, edited, given))
            else:
                await made(session, obj, given)


async def send_raw(session: Session, method: str, given: dict[str, Any]) -> None:
    """Sends a file as it is to the path of --raw."""
    if len(given["filename"]) != 1:
        raise CommandError("--raw can only use a single local file or stdin")
    with click.open_file(given["filename"][0], "rb") as file:
        headers = {"Content-Type": "application/json"}
        response = await session.client.request(method, given["raw"], content=file.read(), headers=headers)
    click.echo(response.text)


async def made(session: Session, obj: dict[str, Any], given: dict[str, Any], what: str = "created") -> dict[str, Any]:
    """Creates an object and prints the result. A client-side dry run only prints."""
    dry_run = given.get("dry_run", "none")
    if given.get("save_config"):
        obj = with_last_applied(obj)
    if dry_run != "client":
        target = await at(session, obj, is_new=True)
        params = lasting(dry_run, given.get("field_manager") or "skiffctl-create", given.get("validate") or "Strict")
        obj = await session.client.create(target.type.path(target.namespace), for_creation(obj), params)
    elif session.flags.namespace and obj.get("kind") not in ("Namespace", "ClusterRole", "ClusterRoleBinding"):
        obj = {**obj, "metadata": {**(obj.get("metadata") or {}), "namespace": session.namespace}}
    report(obj, what, given.get("output", ""), dry_run)
    return obj


def creates(
    names: str, what: str, more: str = "", above: CommandGroup = create_command, summary: str = ""
) -> Callable[[Body], Body]:
    """Declares a `create` subcommand for a kind such as `apps/v1 Deployment`. The decorated function gets the name and
    flags, and returns the object without apiVersion, kind and name.
    """
    api_version, kind = what.split()

    def declare(body: Body) -> Body:
        @click.argument("name")
        @wraps(body)
        async def run(session: Session, name: str, **given: Any) -> None:
            found = await body(session, name, given)
            metadata = {"name": name, **found.pop("metadata", {})}
            await made(session, {"apiVersion": api_version, "kind": kind, "metadata": metadata, **found}, given)

        command(names, f"{more} {CREATE_OPTIONS}", above, summary)(run)
        return body

    return declare


async def _nothing_more(session: Session, name: str, given: Obj) -> Obj:
    return {}


creates("namespace ns", "v1 Namespace", summary="Create a namespace.")(_nothing_more)
creates("serviceaccount sa", "v1 ServiceAccount", summary="Create a service account.")(_nothing_more)


@creates("deployment deploy", "apps/v1 Deployment")
@click.argument("words", nargs=-1, metavar="[-- COMMAND…]")
@click.option(
    "--image", multiple=True, callback=split_commas, required=True, help="Image to run; one container per image."
)
@click.option("-r", "--replicas", type=int, default=1, help="Number of replicas.")
@click.option("--port", type=int, default=0, help="Port the container listens on.")
async def _deployment(session: Session, name: str, given: Obj) -> Obj:
    """Create a deployment."""
    if len(given["image"]) > 1 and given["words"]:
        raise CommandError("cannot specify multiple --image options and command")
    containers: list[Obj] = [
        {"name": re.sub("[_.]", "-", re.split("[@:]", one.rpartition("/")[2])[0]), "image": one}
        for one in given["image"]
    ]
    if given["words"]:
        containers[0]["command"] = list(given["words"])
    if given["port"]:
        containers[0]["ports"] = [{"containerPort": given["port"]}]
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": containers}}
    spec = {"replicas": given["replicas"], "selector": {"matchLabels": labels}, "template": template}
    return {"metadata": {"labels": labels}, "spec": spec}


def job_spec(name: str, given: Obj, restart: str) -> Obj:
    """Returns a Job spec with one container that runs --image with the given command."""
    container = {"name": name, "image": given["image"]} | ({"command": list(given["words"])} if given["words"] else {})
    return {"template": {"spec": {"containers": [container], "restartPolicy": restart}}}


@creates("job", "batch/v1 Job")
@click.argument("words", nargs=-1, metavar="[-- COMMAND…]")
@click.option("--image", default="", help="Image to run.")
@click.option("--from", "source", default="", help="Create the job from a cron job, as cronjob/NAME.")
async def _job(session: Session, name: str, given: Obj) -> Obj:
    """Create a job."""
    if bool(given["image"]) == bool(given["source"]):
        raise CommandError("either --image or --from must be specified")
    if given["image"]:
        return {"spec": job_spec(name, given, "Never")}
    kind, _, cron_name = given["source"].partition("/")
    if kind.partition(".")[0] not in ("cronjob", "cronjobs", "cj"):
        raise CommandError(f"from must be an existing cronjob: {given['source']}")
    cron = await session.client.get(f"/apis/batch/v1/namespaces/{session.namespace}/cronjobs/{cron_name}")
    template = cron["spec"]["jobTemplate"]
    metadata = template.get("metadata") or {}
    annotations = {"cronjob.kubernetes.io/instantiate": "manual", **(metadata.get("annotations") or {})}
    owner = {"apiVersion": "batch/v1", "kind": "CronJob", "name": cron_name, "uid": cron["metadata"]["uid"]}
    head = {"annotations": annotations, "labels": metadata.get("labels") or {}}
    return {"metadata": head | {"ownerReferences": [{**owner, "controller": True}]}, "spec": template["spec"]}


def load_data_sources(literals: Sequence[str], files: Sequence[str], environments: Sequence[str]) -> dict[str, bytes]:
    """Reads --from-literal, --from-file and --from-env-file into a dict. Raises `CommandError` for a duplicate key, a
    missing file or a literal without `=`.
    """
    pairs: list[tuple[str, bytes]] = []
    for word in literals:
        key, equals, value = word.partition("=")
        if not equals or not key:
            raise CommandError(f"invalid literal source {word}, expected key=value")
        pairs.append((key, value.encode()))
    for word in files:
        key, equals, name = word.partition("=")
        path = Path(name if equals else word)
        if not path.exists():
            raise CommandError(f"error reading {path}: no such file or directory")
        if path.is_dir():
            pairs += [(one.name, one.read_bytes()) for one in sorted(path.iterdir()) if one.is_file()]
        else:
            pairs.append((key if equals else path.name, path.read_bytes()))
    for name in environments:
        for line in Path(name).read_text("utf-8-sig").split("\n"):
            if line.strip() and not line.lstrip().startswith("#"):
                key, equals, value = line.lstrip().partition("=")
                pairs.append((key, (value if equals else os.environ.get(key, "")).encode()))
    found: dict[str, bytes] = {}
    for key, content in pairs:
        if key in found:
            raise CommandError(f'cannot add key "{key}", another key by that name already exists')
        found[key] = content
    return found


@creates("configmap cm", "v1 ConfigMap", "data")
async def _config_map(session: Session, name: str, given: Obj) -> Obj:
    """Create a config map from files, directories or literal values."""
    obj: Obj = {}
    for key, content in load_data_sources(given["from_literal"], given["from_file"], given["from_env_file"]).items():
        try:
            obj.setdefault("data", {})[key] = content.decode()
        except UnicodeDecodeError:
            obj.setdefault("binaryData", {})[key] = base64.b64encode(content).decode()
    return obj


secret = CommandGroup("secret", help="Create a secret: generic, tls or docker-registry.")
create_command.add_command(secret)


def _secret(kind: str, data: dict[str, bytes]) -> Obj:
    encoded = {key: base64.b64encode(content).decode() for key, content in data.items()}
    return {"type": kind} | ({"data": encoded} if encoded else {})


@creates("generic", "v1 Secret", "data", secret)
@click.option("--type", "kind", default="Opaque", help="Type of the secret.")
async def _generic(session: Session, name: str, given: Obj) -> Obj:
    """Create a secret from files, directories or literal values."""
    return _secret(given["kind"], load_data_sources(given["from_literal"], given["from_file"], given["from_env_file"]))


@creates("tls", "v1 Secret", above=secret)
@click.option("--cert", required=True, help="Path to the PEM certificate.")
@click.option("--key", required=True, help="Path to the PEM private key.")
async def _tls(session: Session, name: str, given: Obj) -> Obj:
    """Create a TLS secret from a certificate and its private key."""
    from cryptography.x509 import load_pem_x509_certificate

    from component_base.private_keys import load_key

    cert, key, fits = given["cert"], given["key"], False
    data = load_data_sources((), (f"tls.crt={cert}", f"tls.key={key}"), ())
    with suppress(ValueError, TypeError, UnsupportedAlgorithm):
        fits = load_pem_x509_certificate(data["tls.crt"]).public_key() == load_key(data["tls.key"]).public_key()
    if not fits:
        raise CommandError(f"{cert} and {key} must be a PEM certificate and its unencrypted private key")
    return _secret("kubernetes.io/tls", data)


@creates("docker-registry", "v1 Secret", above=secret)
@click.option("--docker-server", "registry", default="https://index.docker.io/v1/", help="Address of the registry.")
@click.option("--docker-username", "username", required=True, help="Registry username.")
@click.option("--docker-password", "password", required=True, help="Registry password or token.")
@click.option("--docker-email", "email", default="", help="Email address for the registry.")
async def _docker_registry(session: Session, name: str, given: Obj) -> Obj:
    """Create an image pull secret for a private registry."""
    login = {key: given[key] for key in ("username", "password", "email") if given[key]}
    login["auth"] = base64.b64encode(f"{given['username']}:{given['password']}".encode()).decode()
    file = json.dumps({"auths": {given["registry"]: login}})
    return _secret("kubernetes.io/dockerconfigjson", {".dockerconfigjson": file.encode()})


@command("token", "output", create_command)
@click.argument("name")
@click.option("--audience", multiple=True, help="Audience of the token; may be repeated.")
@click.option("--duration", default="", help="Lifetime of the token, such as 1h.")
async def token(session: Session, name: str, audience: tuple[str, ...], duration: str, output: str) -> None:
    """Request a service account token."""
    spec: dict[str, Any] = {"audiences": list(audience)} if audience else {}
    if duration:
        spec["expirationSeconds"] = int(seconds(duration))
    request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}
    path = f"/api/v1/namespaces/{session.namespace}/serviceaccounts/{name}/token"
    response = await session.client.create(path, request)
    shape = printer(output)
    click.echo(shape(response) if shape else response["status"]["token"], nl=shape is None)


def _role(kind: str, *more: Callable[[Body], Body]) -> None:
    @click.option(
        "--verb", multiple=True, callback=split_commas, help="Verbs to allow, such as get,list or *."
    )
    @click.option(
        "--resource", multiple=True, callback=split_commas, help="Resources, such as pods or deployments.apps/scale."
    )
    @click.option("--resource-name", multiple=True, help="Limit the rule to objects with this name; may be repeated.")
    async def body(session: Session, name: str, given: Obj) -> Obj:
        if labels := given.get("aggregation_rule"):
            wanted = dict(one.partition("=")[::2] for one in labels)
            return {"rules": [], "aggregationRule": {"clusterRoleSelectors": [{"matchLabels": wanted}]}}
        resources, verbs, paths = given["resource"], given["verb"], given.get("non_resource_url")
        if not verbs or not (resources or paths):
            raise CommandError(f"at least one {'resource' if verbs else 'verb'} must be specified")
        catalog = await session.catalog()
        groups: dict[str, list[str]] = {}
        for word in resources:
            main, slash, sub = word.partition("/")  # such as `deployments/scale`
            plural, _, group = main.partition(".")
            if plural != "*":
                plural, group = (found := catalog.find(main)).plural, found.group
            groups.setdefault(group, []).append(f"{plural}{slash}{sub}")
        names = {"resourceNames": list(given["resource_name"])} if given["resource_name"] else {}
        rules = [{"apiGroups": [one], "resources": words, "verbs": verbs, **names} for one, words in groups.items()]
        return {"rules": [*rules, *([{"nonResourceURLs": paths, "verbs": verbs}] if paths else [])]}

    made_by: Body = body
    for option in more:
        made_by = option(made_by)
    what = f"Create a {'cluster ' if more else ''}role."
    creates(kind.lower(), f"{_RBAC}/v1 {kind}", summary=what)(made_by)


_role("Role")
_role(
    "ClusterRole",
    click.option(
        "--aggregation-rule", multiple=True, callback=split_commas, help="Aggregate the roles with this LABEL=VALUE."
    ),
    click.option("--non-resource-url", multiple=True, callback=split_commas, help="URL paths, such as /metrics."),
)


def with_subjects(function: Any) -> Any:
    for name, about in (
        ("serviceaccount", "Service account to bind, as NAMESPACE:NAME; may be repeated."),
        ("group", "Group to bind; may be repeated."),
        ("user", "User to bind; may be repeated."),
    ):
        function = click.option(f"--{name}", f"{name}s", multiple=True, help=about)(function)
    return function


def subjects_of(session: Session, given: dict[str, Any]) -> list[Obj]:
    """Returns a binding's subjects, removing the flags of `subject_options` from `options`."""
    subjects = [{"kind": "User", "apiGroup": _RBAC, "name": one} for one in given.pop("users")]
    subjects += [{"kind": "Group", "apiGroup": _RBAC, "name": one} for one in given.pop("groups")]
    for one in given.pop("serviceaccounts"):
        namespace, colon, account = one.partition(":")
        if not colon:
            raise CommandError("serviceaccount must be <namespace>:<name>")
        subjects.append({"kind": "ServiceAccount", "name": account, "namespace": namespace or session.namespace})
    return subjects


def _binding(kind: str, where: str = "") -> None:
    @creates(kind.lower(), f"{_RBAC}/v1 {kind}", summary=f"Bind a role to users, groups or service accounts{where}.")
    @click.option("--clusterrole", default="", help="Cluster role to bind.")
    @click.option("--role", default="", help="Role to bind.", hidden=kind != "RoleBinding")
    @with_subjects
    async def _body(session: Session, name: str, given: Obj) -> Obj:
        role, clusterrole = given["role"], given["clusterrole"]
        if bool(clusterrole) == bool(role):
            raise CommandError("exactly one of clusterrole or role must be specified")
        reference = {"apiGroup": _RBAC, "kind": "Role" if role else "ClusterRole", "name": role or clusterrole}
        return {"roleRef": reference, "subjects": subjects_of(session, given)}


_binding("RoleBinding")
_binding("ClusterRoleBinding", " in all namespaces")
