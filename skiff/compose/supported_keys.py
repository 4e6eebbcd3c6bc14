"""Lists the Compose keys that the conversion honours. Any other key is reported, also one that Compose adds later."""

from collections.abc import Iterator
from typing import Any

from skiff.compose.project import Project


class Ignored(str):
    """Marks a key whose absence does not break a project; the text says what applies instead."""

    __slots__ = ()


def _keys(names: str, **nested: Any) -> dict[str, Any]:
    """Returns a schema. Its values are True for any content, a tuple of accepted values, a schema, or Ignored."""
    return dict.fromkeys(names.split(), True) | nested


_NO_EFFECT = Ignored("it has no equivalent")
_FILE_USE = _keys("source target mode", uid=("0",), gid=("0",))
_RESOURCES = _keys("cpus memory")
_SERVICE = _keys(
    "image command entrypoint environment env_file working_dir user group_add hostname container_name links expose "
    "depends_on restart profiles labels annotations privileged read_only cap_add cap_drop sysctls init tty stdin_open "
    "stop_grace_period tmpfs shm_size cpus mem_limit mem_reservation scale extra_hosts dns_search attach",
    build=_keys(
        "context dockerfile dockerfile_inline args target labels no_cache pull additional_contexts tags",
        secrets=_keys("source target"),
        network=("host", "default"),
        **dict.fromkeys(("cache_from", "cache_to"), _NO_EFFECT),
    ),
    ports=_keys("target published host_ip protocol mode name app_protocol"),
    volumes=_keys(
        "source target read_only consistency",
        type=("bind", "volume", "tmpfs"),
        bind=_keys("create_host_path", selinux=Ignored("files are not relabelled"), propagation=("rprivate",)),
        volume=_keys("nocopy subpath"),
        tmpfs=_keys("size", mode=Ignored("all users can write")),
    ),
    healthcheck=_keys("test interval timeout retries start_period start_interval disable"),
    secrets=_FILE_USE,
    configs=_FILE_USE,
    networks={"*": _keys("aliases")},
    deploy=_keys(
        "replicas",
        mode=("replicated",),
        resources=_keys("", limits=_RESOURCES, reservations=_RESOURCES),
        restart_policy=_keys("condition max_attempts", delay=_NO_EFFECT, window=_NO_EFFECT),
        **dict.fromkeys(("labels", "placement", "update_config", "rollback_config"), _NO_EFFECT),
    ),
    develop=_keys(
        "",
        watch=_keys(
            "path target ignore include initial_sync",
            action=("rebuild", "restart", "sync", "sync+restart", "sync+exec"),
            exec=_keys("command"),
        ),
    ),
    network_mode=("host",),
    platform=("linux/amd64", "linux/arm64"),
    pull_policy=("always", "never", "missing", "if_not_present", "build"),
    security_opt=("no-new-privileges", "no-new-privileges:true", "no-new-privileges=true"),
    logging=Ignored("use `skiff compose logs`"),
    ulimits=Ignored("the node's limits apply"),
    stop_signal=Ignored("the image's STOPSIGNAL or SIGTERM is sent"),
    dns=Ignored("the cluster's DNS server resolves all names"),
)
_PROJECT = _keys(
    "name version",
    services={"*": _SERVICE},
    volumes={"*": _keys("name external", driver=("local",), labels=_NO_EFFECT)},
    networks={
        "*": _keys(
            "name attachable internal", driver=("bridge",), ipam=Ignored("the pod CIDR applies"), labels=_NO_EFFECT
        )
    },
    secrets={"*": _keys("name file environment")},
    configs={"*": _keys("name file environment content")},
)
_REASONS = {
    "network_mode": "only `host` is supported; use `networks` and `ports` instead",
    "ipv4_address": "pods get changing addresses; use the service's name",
    "volumes_from": "mount the same named volumes instead",
    "external": "only volumes can be external",
    "devices": "devices need a device plugin",
    "uid": "mounted files belong to root; use a mode that lets others read",
}


def check(project: Project) -> None:
    """Adds an error or a warning to the project for each key that is not honoured."""
    for message, is_error in _unsupported(project.model, _PROJECT, ()):
        (project.errors if is_error else project.warnings).append(message)


def _is_unset(value: Any) -> bool:
    if isinstance(value, dict):
        return all(map(_is_unset, value.values()))
    return value is None or value is False or value == []


def _unsupported(value: Any, schema: Any, path: tuple[str, ...]) -> Iterator[tuple[str, bool]]:
    name = ".".join(path)
    if schema is True or _is_unset(value):
        return
    if schema is None:
        if not path[-1].startswith("x-"):
            yield f"{name}: {_REASONS.get(path[-1], 'this key is not supported')}", True
    elif isinstance(schema, Ignored):
        yield f"{name} is ignored: {schema}", False
    elif isinstance(value, list):
        for item in value:
            yield from _unsupported(item, schema, path)
    elif isinstance(schema, tuple):
        if value not in schema:
            yield f"{name}: {_REASONS.get(path[-1]) or f'{value!r} is not one of ' + ', '.join(schema)}", True
    else:
        for key, item in value.items():
            yield from _unsupported(item, schema.get(key, schema.get("*")), (*path, key))
