"""Converts Ingresses to an equivalent Gateway and HTTPRoutes, without side effects.

A host and path belong to the oldest Ingress that names them; default backends serve the rest. ingress-nginx annotations
are converted if the Gateway API has an equivalent.
"""

import re
from collections.abc import Collection, Iterable, Iterator
from urllib.parse import urlsplit

from apimachinery import Obj
from contracts import nginx
from contracts.hostname_ownership import SHARE_HOSTS
from contracts.routes import RouteBackend, RouteFilters, RouteRule
from contracts.third_party_ingress_annotations import restricts_access

GROUP = "gateway.networking.k8s.io"
_MAX_RULES = 16  # of a route
_IGNORED_ANNOTATIONS = "kubectl|meta.helm.sh|kubernetes.io/ingress.class"  # annotations that configure no controller
_CONVERTIBLE_ANNOTATIONS = re.compile(
    f"{nginx.PREFIX}(app-root|backend-protocol|canary(-.*)?|cors-.*|enable-cors|(force-)?ssl-redirect|"
    "permanent-redirect(-code)?|proxy-(read|send)-timeout|rewrite-target|server-alias|temporal-redirect|upstream-vhost|"
    "use-regex)"
)
#: `/api(/|$)(.*)` or `/api/(.*)`: a rewrite-target names the end by `$2` or `$1`.
_TAIL = re.compile(r"([\w/.~%-]*?)(?:(\(/\|\$\))|/\??)\(\.\*\)")
RouteKey = tuple[str, str, str]  # host, path, and the path's type in a route


class SourceIngress:
    """An Ingress being converted.

    `unconverted` holds annotations without an equivalent; `comments` lists other differences and manual steps.
    """

    def __init__(self, ingress: Obj) -> None:
        meta = ingress["metadata"]
        self.spec = ingress.get("spec") or {}
        self.comments = list[str]()
        self.namespace = meta["namespace"]
        self.name = meta["name"]
        self.sort_key = meta.get("creationTimestamp") or "", self.namespace, self.name
        self.hosts = [rule.get("host", "") for rule in self.spec.get("rules") or ()]
        self.annotations: dict[str, str] = meta.get("annotations") or {}
        ingress_class = self.annotations.get("kubernetes.io/ingress.class") or self.spec.get("ingressClassName")
        key = f"{self.namespace}/{self.name}"
        self._is_nginx = nginx.is_for_nginx(ingress_class or "", self.annotations)
        self.nginx_options = nginx.NginxAnnotations(key, self.annotations, self._is_nginx, lambda key: {}, set())
        others = {
            annotation
            for annotation in self.annotations
            if not re.match(_IGNORED_ANNOTATIONS, annotation) and not _CONVERTIBLE_ANNOTATIONS.fullmatch(annotation)
        }
        self.unconverted = (others | self.nginx_options.rejected) - {SHARE_HOSTS}

    def paths(self) -> Iterator[tuple[RouteKey, Obj]]:
        for rule in self.spec.get("rules") or ():
            for entry in (rule.get("http") or {}).get("paths") or ():
                path = entry.get("path") or "/"
                is_exact = entry["pathType"] == "Exact"
                path_match = (path, "Exact") if is_exact else (path.rstrip("/") or "/", "PathPrefix")
                yield (rule.get("host", ""), *path_match), entry["backend"]

    def rules(self, path: str, kind: str, ref: Obj, canary: "tuple[SourceIngress, Obj] | None") -> Iterator[Obj]:
        """Yields the HTTPRoute rules for an Ingress path, canary matches first."""
        kind = "start" if self.nginx_options.is_regex_path(path) else kind
        stable = RouteBackend("", "usual")
        new = RouteBackend("", "new")
        main = self.nginx_options.build_rule(path, kind, stable, has_tls=False)
        refs = {"usual": ref}
        route_rules: Iterable[RouteRule] = [main]
        if canary is not None and canary[0].nginx_options.canary is not None:
            refs["new"] = canary[1]
            route_rules = canary[0].nginx_options.canary.apply_to_rules(
                canary[0].nginx_options.build_rule(path, kind, new, has_tls=False), [main]
            )
        for route_rule in route_rules:
            shares = [
                (refs[share.backend.service], share.weight) for share in route_rule.shares if share.backend.service
            ]
            is_shared = len(shares) > 1 and all(weight for _, weight in shares)
            backend_refs = [
                {**backend_ref, "weight": weight} if is_shared else backend_ref
                for backend_ref, weight in shares
                if weight
            ]
            yield self._convert_rule(route_rule, backend_refs)

    def _convert_rule(self, rule: RouteRule, refs: list[Obj]) -> Obj:
        path = rule.path
        filters = rule.filters or RouteFilters()
        match: Obj = {"path": {"type": rule.kind if rule.kind == "Exact" else "PathPrefix", "value": path}}
        if rule.headers:
            kinds = {True: {"type": "RegularExpression"}, False: {}}
            match["headers"] = [
                {"name": item.name, "value": item.value, **kinds[item.is_regex]} for item in rule.headers
            ]
        if (redirect := filters.redirect) is not None and not redirect.only_plain:
            url = urlsplit(redirect.location)
            if redirect.path is not None:
                self.unconverted.add(f"{nginx.PREFIX}rewrite-target")
            if url.query:
                self.comments.append(f"the redirect to {redirect.location} loses its query")
            port = {"port": redirect.port or url.port} if redirect.port or url.port else {}
            destination = {"scheme": redirect.scheme or url.scheme, "hostname": redirect.host or url.hostname, **port}
            return _redirect(
                [match], (url.path or "/") if redirect.location else "", statusCode=redirect.code, **destination
            )
        result: Obj = {"matches": [match], "backendRefs": refs}
        if self.nginx_options.is_protected:
            auth_annotations = ", ".join(
                sorted(key for key, value in self.annotations.items() if restricts_access(key, value))
            )
            self.comments.append(
                f"requests get status 500: add backendRefs once you have a replacement for {auth_annotations}"
            )
            del result["backendRefs"]
            if self._is_nginx:
                self.comments.append(
                    f"class nginx may also protect paths that start with {path}, in any case; add them"
                )
        if (cors := filters.cors) is not None:
            lists = {"allowOrigins": cors.origins, "allowMethods": cors.methods, "allowHeaders": cors.headers}
            cors_fields: Obj = {
                name: [*item] for name, item in {**lists, "exposeHeaders": cors.exposed}.items() if item
            }
            result["filters"] = [
                {"type": "CORS", "cors": {**cors_fields, "allowCredentials": cors.credentials, "maxAge": cors.max_age}}
            ]
        rewrite: Obj = {"hostname": filters.host} if filters.host else {}
        target = filters.path.value if filters.path is not None else ""
        tail = _TAIL.fullmatch(path)
        if tail and re.fullmatch(rf"/[^\\]*\\{2 if tail[2] else 1}", target):
            match["path"]["value"] = path = tail[1] or "/"
            rewrite["path"] = {"type": "ReplacePrefixMatch", "replacePrefixMatch": target[:-2]}
        elif "\\" in target:
            self.unconverted.add(f"{nginx.PREFIX}rewrite-target")
        elif target:
            rewrite["path"] = {"type": "ReplaceFullPath", "replaceFullPath": target}
        if re.search(r"[][(){}|^$\\]|\.\*", path) and self.annotations.get(f"{nginx.PREFIX}use-regex") != "false":
            self.comments.append(f"only some Gateway implementations support regular expressions such as path {path}")
            match["path"] = {"type": "RegularExpression", "value": f"(?i){path}.*"}
        if rewrite:
            result["filters"] = [*result.get("filters", ()), {"type": "URLRewrite", "urlRewrite": rewrite}]
        if rule.backend_timeout:
            result["timeouts"] = {"request": f"{rule.backend_timeout:.0f}s"}
        return result

    def backend_ref(self, backend: Obj, ports: dict[tuple[str, str, str], int]) -> Obj:
        """Converts an Ingress backend to an HTTPRoute backendRef.

        `ports` maps (namespace, Service name, port name) to port numbers.
        """
        if resource := backend.get("resource"):
            return {"group": resource.get("apiGroup", ""), "kind": resource["kind"], "name": resource["name"]}
        name = backend["service"]["name"]
        port = backend["service"].get("port") or {}
        if protocol := {"h2c": "kubernetes.io/h2c", "https": "https"}.get(self.nginx_options.protocol):
            self.comments.append(f"set appProtocol: {protocol} on Service {name}")
        if number := port.get("number") or ports.get((self.namespace, name, port.get("name", ""))):
            return {"name": name, "port": number}
        self.comments.append(f"write the number of port {port.get('name')} of Service {name} into backendRefs")
        return {"name": name}


def migrate(objects: Collection[Obj], gateway: Obj, gateway_class: str) -> tuple[list[Obj], list[str]]:
    """Converts Ingresses and returns the Gateway API manifests and comments for the user. `objects` are valid
    Ingresses, plus Services to resolve ports; `gateway` has the Gateway's name and namespace.
    """
    services = [(obj["metadata"], obj["spec"].get("ports") or ()) for obj in objects if obj["kind"] == "Service"]
    ports = {
        (meta["namespace"], meta["name"], port.get("name")): port["port"]
        for meta, service_ports in services
        for port in service_ports
    }
    sources = sorted(
        (SourceIngress(item) for item in objects if item["kind"] == "Ingress"), key=lambda item: item.sort_key
    )
    primary = [source for source in sources if source.nginx_options.canary is None]
    canaries = {
        (source.namespace, route_key): (source, new)
        for source in sources
        if source not in primary
        for route_key, new in source.paths()
    }
    served: dict[RouteKey, tuple[SourceIngress, Obj]] = {}
    for source in primary:
        for route_key, backend in source.paths():
            if (owner := served.setdefault(route_key, (source, backend))[0]) is not source:
                source.comments.append(
                    f"{route_key[0]}{route_key[1]} belongs to {owner.namespace}/{owner.name}, which is older"
                )
    for source in primary:
        for host in ("", *source.hosts) if source.spec.get("defaultBackend") else ():
            served.setdefault((host, "/", "PathPrefix"), (source, source.spec["defaultBackend"]))
    rules: dict[tuple[SourceIngress, str], list[Obj]] = {}
    for route_key, (source, backend) in served.items():
        canary = canaries.pop((source.namespace, route_key), None)
        new = (canary[0], canary[0].backend_ref(canary[1], ports)) if canary is not None else None
        rules.setdefault((source, route_key[0]), []).extend(
            source.rules(*route_key[1:], source.backend_ref(backend, ports), new)
        )
    for (source, host), host_rules in rules.items():
        if (host, "/", "Exact") not in served and (path := source.nginx_options.app_root):
            host_rules.append(_redirect([{"path": {"type": "Exact", "value": "/"}}], path))
    for (_, (host, path, _)), (source, _) in canaries.items():
        source.comments.append(f"a canary needs another Ingress of its namespace with {host}{path}")
    listeners = _listeners(sources, gateway["namespace"])
    documents = [_object("Gateway", gateway, gatewayClassName=gateway_class, listeners=[*listeners.values()])]
    grantee = {"group": GROUP, "kind": "Gateway", "namespace": gateway["namespace"]}
    for ref_meta in [
        ref for listener in listeners.values() for ref in listener.get("tls", {}).get("certificateRefs", ())
    ]:
        secret = {"group": "", "kind": "Secret", "name": ref_meta["name"]}
        grant = _object("ReferenceGrant", ref_meta, **{"from": [grantee], "to": [secret]})
        documents += [grant] if ref_meta["namespace"] != gateway["namespace"] and grant not in documents else []
    documents += _routes(rules, gateway, listeners)
    for source in sources:
        for name in sorted(source.unconverted):
            source.comments.append(f"annotation {name} has no equivalent: {source.annotations[name][:80]!r}")
    return documents, [
        f"{source.namespace}/{source.name}: {text}" for source in sources for text in dict.fromkeys(source.comments)
    ]


def _listeners(sources: Collection[SourceIngress], gateway_namespace: str) -> dict[str, Obj]:
    """Returns the HTTPS listeners by host, and the HTTP listener under the key "http:"."""
    namespaces = sorted({ingress.namespace for ingress in sources})
    requirement = {"key": "kubernetes.io/metadata.name", "operator": "In", "values": namespaces}
    allowed = (
        {"from": "Selector", "selector": {"matchExpressions": [requirement]}}
        if namespaces != [gateway_namespace]
        else {"from": "Same"}
    )
    shared = {"allowedRoutes": {"namespaces": allowed}}
    listeners: dict[str, Obj] = {"http:": {"name": "http", "port": 80, "protocol": "HTTP", **shared}}
    for ingress, tls in [(source, tls) for source in sources for tls in source.spec.get("tls") or ()]:
        if not (secret := tls.get("secretName")):
            ingress.comments.append("spec.tls names no Secret, and Gateways have no default certificate")
        for host in (tls.get("hosts") or ingress.hosts or [""]) if secret else ():
            name, ref = (
                f"https.{host}".replace("*.", "any--").strip("."),
                {"name": secret, "namespace": ingress.namespace},
            )
            listener = {"name": name, "port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": [ref]}, **shared}
            listeners.setdefault(host, listener | ({"hostname": host} if host else {}))
    return listeners


def _routes(
    rules: dict[tuple[SourceIngress, str], list[Obj]], gateway: Obj, listeners: dict[str, Obj]
) -> Iterator[Obj]:
    hosts = {host for _, host in rules}
    for (source, host), host_rules in rules.items():
        if host.startswith("*"):
            source.comments.append(f"{host} covers one label in an Ingress, and any number of them in a Gateway")
        # A listener for a host without rules serves those of the next more general one.
        listener_keys = [
            key for key in listeners if key == _best_match(host, listeners) or host == _best_match(key, hosts)
        ]
        secure = [listeners[key]["name"] for key in listener_keys if key != "http:"]
        redirects = source.nginx_options.redirects_to_https(has_tls=bool(secure))
        if redirects and not secure:
            source.unconverted.add(f"{nginx.PREFIX}force-ssl-redirect")
        for start in range(0, len(host_rules), _MAX_RULES):
            chunk = host_rules[start : start + _MAX_RULES]
            name = f"{source.name}.{host}".replace("*.", "any--").strip(".")
            name += f"--{start}" if start else ""
            routes = [(name, secure if redirects and secure else ["http", *secure], chunk)]
            if redirects and secure:
                redirect_rule = _redirect(
                    [match for rule in chunk for match in rule["matches"]], scheme="https", statusCode=308
                )
                routes.append((f"{name}-to-https", ["http"], [redirect_rule]))
            for name, sections, route_rules in routes:
                spec: Obj = {"parentRefs": [{**gateway, "sectionName": key} for key in sections], "rules": route_rules}
                spec |= (
                    {"hostnames": [host, *(name for name in source.nginx_options.aliases if name not in hosts)]}
                    if host
                    else {}
                )
                metadata: Obj = {"name": name, "namespace": source.namespace}
                if SHARE_HOSTS in source.annotations:
                    metadata["annotations"] = {SHARE_HOSTS: source.annotations[SHARE_HOSTS]}
                yield _object("HTTPRoute", metadata, **spec)


def _best_match(host: str, patterns: Collection[str]) -> str | None:
    """Returns the most specific pattern that matches the host."""
    return next((pattern for pattern in (host, f"*.{host.partition('.')[2]}", "") if pattern in patterns), None)


def _redirect(matches: list[Obj], path: str = "", **destination: object) -> Obj:
    destination |= {"path": {"type": "ReplaceFullPath", "replaceFullPath": path}} if path else {}
    return {"matches": matches, "filters": [{"type": "RequestRedirect", "requestRedirect": destination}]}


def _object(kind: str, metadata: Obj, **spec: object) -> Obj:
    return {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": metadata, "spec": spec}
