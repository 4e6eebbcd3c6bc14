"""Replaces the names in `user` and `group_add` by the IDs that they have in the service's image."""

from skiff.compose.containers import pod_spec
from skiff.compose.objects import ProjectObjects
from skiff.compose.storage import toolbox_container

#: Prints FILE:NAME:ID for each account.
_SCRIPT = 'for file in passwd group; do head -c 1000000 /image/etc/$file | cut -d: -f1,3 | sed "s/^/$file:/"; done'


def _is_name(text: str) -> bool:
    return text not in ("", "root") and not text.isdecimal()


async def resolve(objects: ProjectObjects, name: str) -> None:
    """Changes a service's model, or adds errors. A pod reads the image, so this works on any cluster."""
    project = objects.project
    service = project.services[name]
    user, separator, group = service.get("user", "").partition(":")
    groups = list(map(str, service.get("group_add", ())))
    if not any(map(_is_name, (user, group, *groups))):
        return
    container = pod_spec(project, name)["containers"][0]
    source = {"reference": container["image"], "pullPolicy": container["imagePullPolicy"]}
    reader = toolbox_container("read-accounts", _SCRIPT, [{"name": "image", "mountPath": "/image"}])
    spec = {"containers": [reader], "volumes": [{"name": "image", "image": source}]}
    lines = (await objects.output_of(name, spec, f"read the users of {container['image']}")).splitlines()
    ids = {key: number for key, _, number in (line.rpartition(":") for line in reversed(lines)) if number.isdecimal()}

    def look_up(file: str, text: str) -> str:
        if _is_name(text) and f"{file}:{text}" not in ids:
            project.errors.append(f"services.{name}: /etc/{file} of {container['image']} has no {text!r}; use an ID")
        return ids.get(f"{file}:{text}", text) if _is_name(text) else text

    service["user"] = look_up("passwd", user) + separator + look_up("group", group)
    service["group_add"] = [look_up("group", each) for each in groups]
