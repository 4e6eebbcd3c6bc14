"""Converts a Compose service to a pod spec, apart from its volumes and ports. No I/O."""

import math
import re
from typing import Any

from apimachinery import Obj
from component_base.durations import parse_duration
from kubelet.entry import is_safe_sysctl
from skiff.compose.project import Project, object_name

#: A readiness probe has one period, for the start too. This is Docker's default `start_interval`.
MAX_PROBE_SECONDS = 5
_PULL_POLICIES = {"always": "Always", "never": "Never"}


def compact(**fields: Any) -> Obj:
    """Returns the fields that have a value. False and 0 are values."""
    return {name: value for name, value in fields.items() if value not in (None, "", [], {})}


def byte_quantity(size: str | int | None) -> str | None:
    """Formats bytes as a quantity, such as 512Mi."""
    if not size:
        return None
    shift, unit = next(pair for pair in ((30, "Gi"), (20, "Mi"), (10, "Ki"), (0, "")) if not int(size) % (1 << pair[0]))
    return f"{int(size) >> shift}{unit}"


def _literal(text: str) -> str:
    """Escapes text in which the kubelet would expand `$(NAME)` or `$$`."""
    return re.sub(r"\$(?=[$(])", "$$", text)


def _seconds(duration: str) -> int:
    return math.ceil(parse_duration(duration))


def pod_spec(project: Project, name: str) -> Obj:
    """Returns a pod spec with the service's container."""
    service = project.services[name]
    hostname = service.get("hostname", "")
    if hostname != object_name(hostname):
        project.warnings.append(f"services.{name}.hostname becomes {object_name(hostname)}")
    uses_host_network = service.get("network_mode") == "host"
    return compact(
        containers=[_container(project, name)],
        hostname=object_name(hostname),
        hostAliases=_host_aliases(project, name),
        hostNetwork=uses_host_network or None,
        # With the default of 5, a search domain with a wildcard record would capture outside names.
        # Docker's 0 would make musl skip the search list, by which the services' names resolve.
        dnsConfig=compact(searches=service.get("dns_search"), options=[{"name": "ndots", "value": "1"}]),
        nodeSelector=compact(**{"kubernetes.io/arch": service.get("platform", "").partition("/")[2]}),
        securityContext=_pod_security(project, name),
        shareProcessNamespace=service.get("init") or None,  # the pause container is then PID 1
        terminationGracePeriodSeconds=_seconds(service.get("stop_grace_period", "10s")),
        # Variables such as POSTGRES_PORT=tcp://… break images, and the token's directory lies in /run/secrets.
        enableServiceLinks=False,
        automountServiceAccountToken=False,
    )


def _container(project: Project, name: str) -> Obj:
    service = project.services[name]
    command, args = service.get("entrypoint"), service.get("command")
    if command in ([], [""]):
        command, args = args, []
    if args == [] and not command:
        project.errors.append(f"services.{name}.command: the image's cannot be cleared; set `entrypoint`")
    pull_policy = "IfNotPresent"
    if "build" not in service:
        pull_policy = _PULL_POLICIES.get(service.get("pull_policy", ""), pull_policy)
    elif "image" not in service:
        pull_policy = "Always"  # other nodes then copy the newest build; skiff.local has no registry
    environment = service.get("environment", {})
    return compact(
        name=object_name(name),
        image=project.image(name),
        imagePullPolicy=pull_policy,
        command=list(map(_literal, command or ())),
        args=list(map(_literal, args or ())),
        workingDir=service.get("working_dir"),
        env=[{"name": key, "value": _literal(value)} for key, value in environment.items() if value is not None],
        readinessProbe=readiness_probe(project, name),
        resources=_resources(service),
        securityContext=_container_security(project, name),
        stdin=service.get("stdin_open"),
        tty=service.get("tty"),
    )


def _image_healthcheck(config: Obj) -> Obj:
    """Returns an image's HEALTHCHECK with the keys of a Compose file."""
    check = config.get("Healthcheck") or {}
    fields = {"interval": "Interval", "timeout": "Timeout", "start_interval": "StartInterval"}
    durations = {key: f"{check[field]}ns" for key, field in fields.items() if check.get(field)}
    return compact(test=check.get("Test"), retries=check.get("Retries"), **durations)


def readiness_probe(project: Project, name: str) -> Obj | None:
    """Converts a health check. It is no liveness probe, since Docker does not restart unhealthy containers."""
    config = project.image_config(name)
    check = _image_healthcheck(config) | project.services[name].get("healthcheck", {})
    shell = config.get("Shell") or ["/bin/sh", "-c"]
    kind, *words = check.get("test") or ["NONE"]
    if kind == "NONE" or check.get("disable"):
        return None
    interval = _seconds(check.get("interval", "0s")) or 30
    period = min(interval, _seconds(check.get("start_interval", "0s")) or MAX_PROBE_SECONDS)
    return {
        "exec": {"command": list(map(_literal, [*shell, *words] if kind == "CMD-SHELL" else words))},
        "periodSeconds": period,
        "timeoutSeconds": _seconds(check.get("timeout", "0s")) or 30,
        "failureThreshold": math.ceil((check.get("retries") or 3) * interval / period),
    }


def _resources(service: Obj) -> Obj:
    def convert(section: str, cpus: float | None, memory: str | None) -> Obj:
        values = service.get("deploy", {}).get("resources", {}).get(section, {})
        millis = round(float(values.get("cpus") or cpus or 0) * 1000)
        return compact(cpu=f"{millis}m" if millis else None, memory=byte_quantity(values.get("memory") or memory))

    limits = convert("limits", service.get("cpus"), service.get("mem_limit"))
    # Requests would default to the limits, which Docker lets exceed the machine.
    requests = dict.fromkeys(limits, "0") | convert("reservations", None, service.get("mem_reservation"))
    return compact(limits=limits, requests=requests)


def _numeric_id(project: Project, key: str, text: str) -> int | None:
    if text.isdecimal():
        return int(text)
    if text not in ("", "root") and not project.cluster.reads_images:
        hint = "`skiff compose up` looks it up, and `skiff compose run SERVICE id` prints it"
        project.errors.append(f"{key}: Kubernetes needs a numeric ID instead of {text!r}; {hint}")
    # `accounts.resolve` replaces other names before anything is applied.
    return 0 if text == "root" else None


def _container_security(project: Project, name: str) -> Obj:
    service = project.services[name]
    user, _, group = service.get("user", "").partition(":")
    capabilities = {
        action: [capability.upper().removeprefix("CAP_") for capability in service.get(f"cap_{action}", ())]
        for action in ("add", "drop")
    }
    return compact(
        runAsUser=_numeric_id(project, f"services.{name}.user", user),
        runAsGroup=_numeric_id(project, f"services.{name}.user", group),
        privileged=service.get("privileged"),
        readOnlyRootFilesystem=service.get("read_only"),
        allowPrivilegeEscalation=False if service.get("security_opt") else None,
        capabilities=compact(**capabilities),
    )


def _pod_security(project: Project, name: str) -> Obj:
    service = project.services[name]
    sysctls = service.get("sysctls", {})
    for key in sysctls:
        if not is_safe_sysctl(key):
            project.errors.append(f"services.{name}.sysctls: kubelets forbid {key} by default")
    groups = [_numeric_id(project, f"services.{name}.group_add", str(group)) for group in service.get("group_add", ())]
    return compact(
        seccompProfile={"type": "RuntimeDefault"},  # as in Docker
        sysctls=[{"name": key, "value": value} for key, value in sysctls.items()],
        supplementalGroups=[group for group in groups if group is not None],
    )


def _host_aliases(project: Project, name: str) -> list[Obj]:
    by_address: dict[str, list[str]] = {}
    for entry in project.services[name].get("extra_hosts", ()):
        host, address = re.split("[=:]", entry, maxsplit=1)
        if address == "host-gateway" and not (address := project.cluster.host_address):
            reason = "host-gateway needs `skiff compose up` on the only node of root's cluster"
            hint = "write the host's LAN address instead"
            project.warnings.append(f"services.{name}.extra_hosts: {host} will not resolve, since {reason}; {hint}")
            continue
        by_address.setdefault(address.strip("[]"), []).append(host)
    return [{"ip": address, "hostnames": hosts} for address, hosts in by_address.items()]
