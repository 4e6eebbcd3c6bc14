"""Explains the errors of web servers and reverse proxies by their volumes and configuration."""

import posixpath
import re
from collections.abc import Sequence

from diagnostics.trace import dns
from diagnostics.why import files
from diagnostics.why.container import Container
from diagnostics.why.model import Finding, likely, symptom
from diagnostics.why.objects import field
from diagnostics.why.text import join

_NO_INDEX = re.compile(
    r'directory index of "(/[^"]*)"|Cannot serve directory (/\S*):|"(/[^"]*/)index\.\w+" is not found'
)
_ACCESS_LOG = re.compile(r'"([A-Z]+ [^\s?]+)\S* HTTP/[\d.]+" (\d{3})')
_REPEATED_FAILURES = 3
_UNCONFIGURED_ROOT = "/etc/nginx/html"


def document_error(container: Container, log: Sequence[str]) -> Finding | None:
    """Explains a 403 or 404 by the file or directory that the end of the server's log names."""
    for line in reversed(log[-6:]):
        if denied := re.search(r'"(/[^"]+)" (?:is forbidden|failed) \(13:', line):
            return files.permission_denied(container, container.mount_of(denied[1]), denied[1])
        if match := _NO_INDEX.search(line):
            directory = posixpath.normpath(match[match.lastindex or 0])
            cause = f"the document root {directory} of {container} has no index file"
            finding = files.missing_file(container, posixpath.join(directory, "index.html"))
            passes_probe = container.status.get("ready") and field(container.spec, "readinessProbe.httpGet")
            if not finding and (passes_probe or directory == _UNCONFIGURED_ROOT):
                container.evidence.note(cause)  # a reverse proxy may serve only other paths
                return None
            return likely(finding.cause, finding.fix) if finding else likely(cause, "correct the root, or add the file")
    return None


def resolver_error(container: Container, line: str) -> Finding | None:
    """Explains a failed lookup by nginx's own resolver, which does not use /etc/resolv.conf."""
    fix = "set resolver to kube-dns.kube-system.svc.cluster.local, and use fully qualified names"
    if match := re.search(r"no resolver defined to resolve ([\w.-]+)", line):
        return Finding(f"nginx in {container} looks up {match[1]} per request, but has no resolver directive", fix)
    if not (match := re.search(r" ([\w.-]+) could not be resolved \(\d|while resolving, resolver: ", line)):
        return None
    host = match[1] or ""
    if host and not dns.is_cluster_name(host):
        return None
    mounts = [mount for mount in container.mounts if mount.type == "configMap"]
    texts = [text for mount in mounts for text in (container.files(mount) or {}).values()]
    servers = re.findall(r"\bresolver:? +(\d+\.[\d.]+)", re.sub(r"(?m)#.*", "", "\n".join(texts)) + f"\n{line}")
    cluster_dns = field(container.evidence.get("Service", "kube-system", "kube-dns", optional=True), "spec.clusterIP")
    is_foreign = cluster_dns not in servers if cluster_dns else not any(item.startswith("10.") for item in servers)
    if servers and is_foreign:
        cause = f"nginx in {container} uses the resolver {join(servers)} instead of the cluster's DNS"
        return likely(f"{cause}, so it cannot resolve {host or 'Service names'}", fix)
    if host and ".svc." not in host:
        return likely(f"nginx in {container} cannot resolve {host}, because its resolver uses no search domains", fix)
    return None


def failing_requests(container: Container, log: Sequence[str]) -> Finding | None:
    """Reports a request whose latest attempts in the access log have ended with a server error, or a missing index."""
    statuses: dict[str, list[str]] = {}
    for request, status in _ACCESS_LOG.findall("\n".join(log[-30:])):
        statuses.setdefault(request, []).append(status)
    has_no_index = statuses.get("GET /", [])[-1:] in (["403"], ["404"])
    serves_pages = any(int(status) < 400 for history in statuses.values() for status in history)
    if has_no_index and not serves_pages and (finding := document_error(container, log)):
        return finding
    for request, history in statuses.items():
        if sum(int(status) in (500, 502, 503, 504) for status in history[-_REPEATED_FAILURES:]) == _REPEATED_FAILURES:
            text = f"{container} keeps responding to {request} with HTTP {history[-1]}"
            return symptom(text, f"read more: {container.logs_command}")
    return None
