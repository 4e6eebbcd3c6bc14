"""The text of a pod's resolv.conf (by its dnsPolicy) and hosts file, and its host name and domain. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from kubelet.containers.config_inputs import ContainerConfigError
from kubelet.pod import HostAlias, Pod

MAX_NAMESERVERS = 3
MAX_SEARCHES = 32
MAX_SEARCH_CHARACTERS = 2048
MAX_HOSTNAME = 63
MAX_FQDN_LENGTH = 64


@dataclass(frozen=True, slots=True)
class ResolvConf:
    servers: tuple[str, ...] = ()
    searches: tuple[str, ...] = ()
    options: tuple[str, ...] = ()


def parse_resolv_conf(text: str) -> ResolvConf:
    directives: dict[str, list[str]] = {"nameserver": [], "search": [], "options": []}
    for line in text.splitlines():
        fields = line.split("#")[0].split(";")[0].split()
        if len(fields) > 1 and fields[0] in directives:
            previous = [] if fields[0] == "search" else directives[fields[0]]
            directives[fields[0]] = previous + (fields[1:2] if fields[0] == "nameserver" else fields[1:])
    # systemd-resolved writes the root domain if there is no other; musl finds no names with it.
    directives["search"] = [domain.removesuffix(".") for domain in directives["search"] if domain != "."]
    return ResolvConf(*map(tuple, directives.values()))


def pod_dns_config(pod: Pod, cluster_dns: tuple[str, ...], domain: str, host: ResolvConf) -> ResolvConf:
    """Returns a pod's DNS configuration according to its dnsPolicy and dnsConfig.

    `cluster_dns` and `domain` are the cluster's nameservers and domain; `host` is the node's own configuration.
    """
    policy = pod.spec.dnsPolicy
    if policy == "ClusterFirst" and pod.spec.hostNetwork:
        policy = "Default"
    if policy in ("ClusterFirst", "ClusterFirstWithHostNet") and cluster_dns:
        cluster_searches = (f"{pod.metadata.namespace}.svc.{domain}", f"svc.{domain}", domain) if domain else ()
        base = ResolvConf(cluster_dns, _unique((*cluster_searches, *host.searches)), ("ndots:5",))
    elif policy == "None":
        base = ResolvConf()
    else:
        # A pod cannot reach resolvers on the host's loopback, such as systemd-resolved. The cluster's server queries
        # them.
        is_reachable = pod.spec.hostNetwork or any(
            not server.startswith("127.") and server != "::1" for server in host.servers
        )
        base = host if is_reachable or not cluster_dns else replace(host, servers=cluster_dns)
    config = pod.spec.dnsConfig
    if config is not None:
        pod_options = [
            f"{pod_option.name}:{pod_option.value}" if pod_option.value else pod_option.name
            for pod_option in config.options or ()
        ]
        options = {
            option.partition(":")[0]: option for option in (*base.options, *pod_options)
        }  # the pod's take precedence
        base = ResolvConf(
            _unique((*base.servers, *(config.nameservers or ()))),
            _unique((*base.searches, *(config.searches or ()))),
            tuple(options.values()),
        )
    searches = base.searches[:MAX_SEARCHES]  # as many as Kubernetes allows
    while len(" ".join(searches)) > MAX_SEARCH_CHARACTERS:
        searches = searches[:-1]
    return ResolvConf(base.servers[:MAX_NAMESERVERS], searches, base.options)


def _unique(items: Sequence[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(items))


def host_name_and_domain(pod: Pod, cluster_domain: str) -> tuple[str, str]:
    """Returns a pod's (hostname, domain); the domain is empty without a subdomain. Raises ContainerConfigError."""
    spec = pod.spec
    if spec.hostnameOverride is not None:
        return spec.hostnameOverride, ""
    name = (spec.hostname or pod.metadata.name)[:MAX_HOSTNAME].rstrip("-.")
    domain = f"{spec.subdomain}.{pod.metadata.namespace}.svc.{cluster_domain}" if spec.subdomain else ""
    if spec.setHostnameAsFQDN and domain:
        name = f"{name}.{domain}"
        if len(name) > MAX_FQDN_LENGTH:
            length_detail = f"{MAX_FQDN_LENGTH} characters is the max, {len(name)} characters requested"
            error_prefix = "failed to construct FQDN from pod hostname and cluster domain"
            raise ContainerConfigError(f"{error_prefix}, FQDN {name} is too long ({length_detail})")
    return name, domain


_LOOPBACK = (
    "127.0.0.1\tlocalhost",
    "::1\tlocalhost ip6-localhost ip6-loopback",
    "fe00::0\tip6-localnet",
    "fe00::0\tip6-mcastprefix",
    "fe00::1\tip6-allnodes",
    "fe00::2\tip6-allrouters",
)


def hosts_file(ips: Sequence[str], hostname: str, domain: str, aliases: Sequence[HostAlias] | None) -> str:
    lines = ["# Kubernetes-managed hosts file.", *_LOOPBACK]
    short = hostname.removesuffix(f".{domain}")
    lines += [f"{ip}\t{short}.{domain}\t{short}" if domain else f"{ip}\t{short}" for ip in ips]
    return "\n".join(lines) + "\n" + _alias_lines(aliases)


def host_network_hosts_file(node_file: str, aliases: Sequence[HostAlias] | None) -> str:
    return "# Kubernetes-managed hosts file (host network).\n" + node_file + _alias_lines(aliases)


def _alias_lines(aliases: Sequence[HostAlias] | None) -> str:
    if not aliases:
        return ""
    body = "".join(f"{alias.ip}\t{chr(9).join(alias.hostnames or ())}\n" for alias in aliases)
    return "\n# Entries added by HostAliases.\n" + body
