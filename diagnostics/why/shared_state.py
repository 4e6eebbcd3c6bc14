"""Explains errors by comparing a container with the other pods of its namespace: their volumes and passwords."""

import re

from apimachinery.selectors import from_labels
from diagnostics.why.container import Container, Mount, containers_of
from diagnostics.why.log_errors import quote
from diagnostics.why.model import Finding, likely
from diagnostics.why.objects import controller_of, field, is_active, labels_of, name_of, reference

_LOCKED = re.compile(
    r"(?i)(unable to|could not|cannot|can't|failed to) (acquire |obtain |get )?(\w+ ){0,2}locks?\b|lock file .*exists"
    r"|DBPathInUse|(database|file|directory) is locked|lock.*temporarily unavailable"
)
#: Database images read these only when they initialize an empty data directory.
_INITIAL_PASSWORDS = {
    "password authentication failed": ("POSTGRES_PASSWORD",),
    "Access denied for user": ("MYSQL_PASSWORD", "MYSQL_ROOT_PASSWORD", "MARIADB_PASSWORD", "MARIADB_ROOT_PASSWORD"),
}


def _other_containers(container: Container) -> list[Container]:
    pods = container.evidence.objects("Pod", container.namespace) or ()
    others = [pod for pod in pods if name_of(pod) != name_of(container.pod) and is_active(pod)]
    return [peer for pod in others for peer in containers_of(pod, container.evidence) if peer.is_running]


def _storage(container: Container, mount: Mount) -> str:
    """Names the writable storage behind a mount, or returns "" if other pods cannot share it."""
    if mount.spec.get("readOnly") or mount.spec.get("subPathExpr"):
        return ""
    suffix = f" (subPath {mount.spec['subPath']})" if mount.spec.get("subPath") else ""
    if claim := field(mount.volume, "persistentVolumeClaim.claimName"):
        return f"PVC {claim}{suffix}"
    path = field(mount.volume, "hostPath.path")
    return f"hostPath {path}{suffix} of node {container.pod['spec']['nodeName']}" if path else ""


def lock_error(container: Container, line: str) -> Finding | None:
    """Explains a lock that cannot be acquired by the running pod that uses the same volume."""
    if not _LOCKED.search(line):
        return None
    own = {_storage(container, mount) for mount in container.mounts} - {""}
    for peer in _other_containers(container) if own else ():
        for storage in sorted(own & {_storage(peer, mount) for mount in peer.mounts}):
            cause = f"{container} cannot lock its data on {storage}, which {reference(peer.pod)} also uses"
            fix = "let one pod use the volume, or give each its own with a StatefulSet"
            if peer.owner == container.owner and controller_of(peer.pod) != controller_of(container.pod):
                cause += ": a RollingUpdate keeps that old pod until the new one is ready, unlike the strategy Recreate"
                fix = f"set strategy.type: Recreate in {container.owner}"
            elif peer.owner == container.owner:
                cause += f": all replicas of {container.owner} share that volume"
            return likely(cause, fix)
    fix = "see whether another process holds it, or an earlier run has left it behind"
    return likely(f"{container} cannot acquire a lock: {quote(line)}", fix)


def _passwords(container: Container) -> dict[str, str]:
    values = {item.name: item.value for item in container.variables("Secret")} | container.environment
    return {name: value for name, value in values.items() if re.search("(PASS(WORD)?|_PWD)$", name)}


def password_mismatch(container: Container, line: str) -> Finding | None:
    """Compares a rejected password with that of the namespace's only database of that kind."""
    names = next((names for text, names in _INITIAL_PASSWORDS.items() if text in line), ())
    if not names or not (own := _passwords(container)) or re.search(r"\[\d+\] FATAL|password: NO", line):
        return None
    servers = {
        peer.owner: peer
        for peer in _other_containers(container)
        if re.search("postgres|mysql|mariadb", " ".join([peer.spec.get("image", ""), *peer.argv]))
        if peer.owner != container.owner and _passwords(peer).keys() & names
    }
    if len(servers) != 1:
        return None
    (server,) = servers.values()
    expected = {name: value for name, value in _passwords(server).items() if name in names}
    if set(own.values()).isdisjoint(expected.values()):
        cause = f"the password of {container} differs from {min(expected)} of {server.owner}"
        return likely(f"{cause}: {quote(line)}", "take both from one Secret")
    if any(_storage(server, mount) for mount in server.mounts):
        cause = f"{server.owner} keeps the credentials with which its volume was initialized, or the user is wrong"
        return likely(f"{cause}; the configured passwords match: {quote(line)}", "change them inside the database")
    return None


def unknown_redis_user(container: Container, line: str) -> Finding | None:
    """Reports a URL with a user name for a Redis server whose command line defines no users."""
    if "WRONGPASS" not in line:
        return None
    secrets = [variable.value for variable in container.variables("Secret")]
    public = " ".join([*container.argv, *container.environment.values()])
    pattern = rf"rediss?://(?!default:)([\w.-]+):[^\s@]{{0,200}}@([\w-]+)(?:\.{container.namespace}(?:\.svc[\w.]*)?)?"
    url = re.search(rf"{pattern}(?![\w.-])", " ".join([public, *secrets]))
    if not url or not (selector := field(container.source("Service", url[2]), "spec.selector")):
        return None
    for server in _other_containers(container):
        command = " ".join(server.argv)
        has_only_default = "--requirepass" in command and not re.search(r"--(user|aclfile|include)|\.conf", command)
        if has_only_default and from_labels(selector).matches(labels_of(server.pod)):
            user = f"the user {url[1]}" if url[0] in public else "a user"
            cause = f"the Redis URL of {container} names {user}, but {server.owner} defines only the user default"
            return likely(cause, "use the user default in that URL, or define the other one on the server")
    return None
