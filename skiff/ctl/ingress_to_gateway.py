"""Converts Ingresses to an equivalent Gateway and HTTPRoutes, without side effects.

A host and path belong to the oldest Ingress that names them; default backends serve the rest. ingress-nginx annotations
are converted if the Gateway API has an equivalent.
"""

import re
from collections.abc import Collection, Iterable, Iterator
from urllib.parse import urlsplit

from apimachinery import Obj
from kubeclient.contracts import nginx
from kubeclient.contracts.foreign_annotations import restricts_access
from kubeclient.contracts.host_names import SHARE_HOSTS
from kubeclient.contracts.routes import RouteBackend, RouteFilters, RouteRule

GROUP = "gateway.networking.k8s.io"
_MAX_RULES = 16  # of a route
_PLAIN = "kubectl|meta.helm.sh|kubernetes.io/ingress.class"  # annotations that configure no controller
_EQUAL = re.compile(
    f"{nginx.PREFIX}(app-root|backend-protocol|canary(-.*)?|cors-.*|enable-cors|(force-)?ssl-redirect|"
    "permanent-redirect(-code)?|proxy-(read|send)-timeout|rewrite-target|server-alias|temporal-redirect|upstream-vhost|"
    "use-regex)"
)
#: `/api(/|$)(.*)` or `/api/(.*)`: a rewrite-target names the end by `$2` or `$1`.
_TAIL = re.compile(r"([\w/.~%-]*?)(?:(\(/\|\$\))|/\??)\(\.\*\)")
Place = tuple[str, str, str]  # host, path, and the path's type in a route


class SourceIngress:
    """An Ingress being converted.

    `unconverted` holds annotations without an equivalent; `comments` lists other differences and manual steps.
    """

    def __init__(self, ingress: Obj) -> None:
        meta, self.spec, self.comments = ingress["metadata"], ingress.get("spec") or {}, list[str]()
        self.namespace, self.name = meta["namespace"], meta["name"]
        self.age = meta.get("creationTimestamp") or "", self.namespace, self.name
        self.hosts = [rule.get("host", "") for rule in self.spec.get("rules") or ()]
        self.annotations: dict[str, str] = meta.get("annotations") or {}
        named = self.annotations.get("kubernetes.io/ingress.class") or self.spec.get("ingressClassName")
        key = f"{self.namespace}/{self.name}"
        self.wishes = nginx.NginxAnnotations(key, self.annotations, named == nginx.CLASS, lambda key: {}, set())
        others = {one for one in self.annotations if not re.match(_PLAIN, one) and not _EQUAL.fullmatch(one)}
        self.left = (others | self.wishes.refused) - {SHARE_HOSTS}

    def paths(self) -> Iterator[tuple[Place, Obj]]:
        for rule in self.spec.get("rules") or ():
            for one in (rule.get("http") or {}).get("paths") or ():
                path, is_exact = one.get("path") or "/", one["pathType"] == "Exact"
                place = (path, "Exact") if is_exact else (path.rstrip("/") or "/", "PathPrefix")
                yield (rule.get("host", ""), *place), one["backend"]

    def rules(self, path: str, kind: str, ref: Obj, canary: "tuple[SourceIngress, Obj] | None") -> Iterator[Obj]:
        """Yields the HTTPRoute rules for an Ingress path, canary matches first."""
        kind = "start" if self.wishes.is_expression(path) else kind
        usual, new = RouteBackend("", "usual"), RouteBackend("", "new")
        main, refs = self.wishes.rule(path, kind, usual, has_tls=False), {"usual": ref}
        every: Iterable[RouteRule] = [main]
        if canary is not None and canary[0].wishes.canary is not None:
            refs["new"] = canary[1]
            every = canary[0].wishes.canary.beside(canary[0].wishes.rule(path, kind, new, has_tls=False), [main])
        for one in every:
            shares = [(refs[share.backend.service], share.weight) for share in one.shares if share.backend.service]
            is_shared = len(shares) > 1 and all(weight for _, weight in shares)
            chosen = [{**at, "weight": weight} if is_shared else at for at, weight in shares if weight]
            yield self._rule(one, chosen)

    def _rule(self, rule: RouteRule, refs: list[Obj]) -> Obj:
        path, asked = rule.path, rule.filters or RouteFilters()
        match: Obj = {"path": {"type": rule.kind if rule.kind == "Exact" else "PathPrefix", "value": path}}
        if rule.headers:
            kinds = {True: {"type": "RegularExpression"}, False: {}}
            match["headers"] = [{"name": one.name, "value": one.value, **kinds[one.is_regex]} for one in rule.headers]
        if (to := asked.redirect) is not None and not to.only_plain:
            url = urlsplit(to.location)
            if url.query:
                self.comments.append(f"the redirect to {to.location} loses its query")
            port = {"port": to.port or url.port} if to.port or url.port else {}
            where = {"scheme": to.scheme or url.scheme, "hostname": to.host or url.hostname, **port}
            return _redirect([match], (url.path or "/") if to.location else "", statusCode=to.code, **where)
        made: Obj = {"matches": [match], "backendRefs": refs}
        if self.wishes.is_protected:
            guards = ", ".join(sorted(key for key, value in self.annotations.items() if restricts_access(key, value)))
            self.comments.append(f"requests get status 500: add backendRefs once you have a replacement for {guards}")
            del made["backendRefs"]
        if (cors := asked.cors) is not None:
            lists = {"allowOrigins": cors.origins, "allowMethods": cors.methods, "allowHeaders": cors.headers}
            found: Obj = {name: [*one] for name, one in {**lists, "exposeHeaders": cors.exposed}.items() if one}
            made["filters"] = [
                {"type": "CORS", "cors": {**found, "allowCredentials": cors.credentials, "maxAge": cors.max_age}}
            ]
        rewrite: Obj = {"hostname": asked.host} if asked.host else {}
        target, tail = asked.path.value if asked.path is not None else "", _TAIL.fullmatch(path)
        if tail and re.fullmatch(rf"/[^\\]*\\{2 if tail[2] else 1}", target):
            match["path"]["value"] = path = tail[1] or "/"
            rewrite["path"] = {"type": "ReplacePrefixMatch", "replacePrefixMatch": target[:-2]}
        elif "\\" in target:
            self.left.add(f"{nginx.PREFIX}rewrite-target")
        elif target:
            rewrite["path"] = {"type": "ReplaceFullPath", "replaceFullPath": target}
        if re.search(r"[][(){}|^$\\]|\.\*", path) and self.annotations.get(f"{nginx.PREFIX}use-regex") != "false":
            self.comments.append(f"only some Gateway implementations support regular expressions such as path {path}")
            match["path"] = {"type": "RegularExpression", "value": f"(?i){path}.*"}
        if rewrite:
            made["filters"] = [*made.get("filters", ()), {"type": "URLRewrite", "urlRewrite": rewrite}]
        if rule.backend_timeout:
            made["timeouts"] = {"request": f"{rule.backend_timeout:.0f}s"}
        return made

    def ref(self, backend: Obj, ports: dict[tuple[str, str, str], int]) -> Obj:
        """The backendRef for a backend."""
        if other := backend.get("resource"):
            return {"group": other.get("apiGroup", ""), "kind": other["kind"], "name": other["name"]}
        name, port = backend["service"]["name"], backend["service"].get("port") or {}
        if protocol := {"h2c": "kubernetes.io/h2c", "https": "https"}.get(self.wishes.protocol):
            self.comments.append(f"set appProtocol: {protocol} on Service {name}")
        if number := port.get("number") or ports.get((self.namespace, name, port.get("name", ""))):
            return {"name": name, "port": number}
        self.comments.append(f"write the number of port {port.get('name')} of Service {name} into backendRefs")
        return {"name": name}


def migrate(objects: Collection[Obj], gateway: Obj, gateway_class: str) -> tuple[list[Obj], list[str]]:
    """Converts Ingresses and returns the Gateway API manifests and comments for the user. `objects` are valid
    Ingresses, plus Services to resolve ports; `gateway` has the Gateway's name and namespace.
    """
    services = [(one["metadata"], one["spec"].get("ports") or ()) for one in objects if one["kind"] == "Service"]
    ports = {(at["namespace"], at["name"], one.get("name")): one["port"] for at, every in services for one in every}
    sources = sorted((SourceIngress(one) for one in objects if one["kind"] == "Ingress"), key=lambda one: one.age)
    usual = [one for one in sources if one.wishes.canary is None]
    canaries = {(one.namespace, place): (one, new) for one in sources if one not in usual for place, new in one.paths()}
    served: dict[Place, tuple[SourceIngress, Obj]] = {}
    for one in usual:
        for place, backend in one.paths():
            if (owner := served.setdefault(place, (one, backend))[0]) is not one:
                one.comments.append(f"{place[0]}{place[1]} belongs to {owner.namespace}/{owner.name}, which is older")
    for one in usual:
        for host in ("", *one.hosts) if one.spec.get("defaultBackend") else ():
            served.setdefault((host, "/", "PathPrefix"), (one, one.spec["defaultBackend"]))
    rules: dict[tuple[SourceIngress, str], list[Obj]] = {}
    for place, (one, backend) in served.items():
        canary = canaries.pop((one.namespace, place), None)
        new = (canary[0], canary[0].ref(canary[1], ports)) if canary is not None else None
        rules.setdefault((one, place[0]), []).extend(one.rules(*place[1:], one.ref(backend, ports), new))
    for (one, host), found in rules.items():
        if (host, "/", "Exact") not in served and (path := one.wishes.app_root):
            found.append(_redirect([{"path": {"type": "Exact", "value": "/"}}], path))
    for (_, (host, path, _)), (one, _) in canaries.items():
        one.comments.append(f"a canary needs another Ingress of its namespace with {host}{path}")
    listeners = _listeners(sources, gateway["namespace"])
    documents = [_object("Gateway", gateway, gatewayClassName=gateway_class, listeners=[*listeners.values()])]
    user = {"group": GROUP, "kind": "Gateway", "namespace": gateway["namespace"]}
    for at in [ref for one in listeners.values() for ref in one.get("tls", {}).get("certificateRefs", ())]:
        secret = {"group": "", "kind": "Secret", "name": at["name"]}
        grant = _object("ReferenceGrant", at, **{"from": [user], "to": [secret]})
        documents += [grant] if at["namespace"] != gateway["namespace"] and grant not in documents else []
    documents += _routes(rules, gateway, listeners)
    for one in sources:
        for name in sorted(one.left):
            one.comments.append(f"annotation {name} has no equivalent: {one.annotations[name][:80]!r}")
    return documents, [f"{one.namespace}/{one.name}: {text}" for one in sources for text in dict.fromkeys(one.comments)]


def _listeners(sources: Collection[SourceIngress], here: str) -> dict[str, Obj]:
    """Returns the HTTPS listeners by host, and the HTTP listener under the key "http:"."""
    users = sorted({one.namespace for one in sources})
    wanted = {"key": "kubernetes.io/metadata.name", "operator": "In", "values": users}
    chosen = {"from": "Selector", "selector": {"matchExpressions": [wanted]}} if users != [here] else {"from": "Same"}
    shared = {"allowedRoutes": {"namespaces": chosen}}
    found: dict[str, Obj] = {"http:": {"name": "http", "port": 80, "protocol": "HTTP", **shared}}
    for one, tls in [(source, tls) for source in sources for tls in source.spec.get("tls") or ()]:
        if not (secret := tls.get("secretName")):
            one.comments.append("spec.tls names no Secret, and Gateways have no default certificate")
        for host in (tls.get("hosts") or one.hosts or [""]) if secret else ():
            name, ref = f"https.{host}".replace("*.", "any--").strip("."), {"name": secret, "namespace": one.namespace}
            new = {"name": name, "port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": [ref]}, **shared}
            found.setdefault(host, new | ({"hostname": host} if host else {}))
    return found


def _routes(
    rules: dict[tuple[SourceIngress, str], list[Obj]], gateway: Obj, listeners: dict[str, Obj]
) -> Iterator[Obj]:
    hosts = {host for _, host in rules}
    for (one, host), every in rules.items():
        if host.startswith("*"):
            one.comments.append(f"{host} covers one label in an Ingress, and any number of them in a Gateway")
        # A listener for a host without rules serves those of the next more general one.
        where = [at for at in listeners if at == _nearest(host, listeners) or host == _nearest(at, hosts)]
        secure = [listeners[at]["name"] for at in where if at != "http:"]
        moves = one.wishes.moves(has_tls=bool(secure))
        if moves and not secure:
            one.left.add(f"{nginx.PREFIX}force-ssl-redirect")
        for start in range(0, len(every), _MAX_RULES):
            part, name = every[start : start + _MAX_RULES], f"{one.name}.{host}".replace("*.", "any--").strip(".")
            name += f"--{start}" if start else ""
            ways = [(name, secure if moves and secure else ["http", *secure], part)]
            if moves and secure:
                moved = _redirect([match for rule in part for match in rule["matches"]], scheme="https", statusCode=308)
                ways.append((f"{name}-to-https", ["http"], [moved]))
            for name, sections, chosen in ways:
                spec: Obj = {"parentRefs": [{**gateway, "sectionName": at} for at in sections], "rules": chosen}
                spec |= (
                    {"hostnames": [host, *(name for name in one.wishes.aliases if name not in hosts)]} if host else {}
                )
                metadata: Obj = {"name": name, "namespace": one.namespace}
                if SHARE_HOSTS in one.annotations:
                    metadata["annotations"] = {SHARE_HOSTS: one.annotations[SHARE_HOSTS]}
                yield _object("HTTPRoute", metadata, **spec)


def _nearest(host: str, among: Collection[str]) -> str | None:
    """Returns the most specific pattern that matches the host."""
    return next((one for one in (host, f"*.{host.partition('.')[2]}", "") if one in among), None)


def _redirect(matches: list[Obj], path: str = "", **where: object) -> Obj:
    where |= {"path": {"type": "ReplaceFullPath", "replaceFullPath": path}} if path else {}
    return {"matches": matches, "filters": [{"type": "RequestRedirect", "requestRedirect": where}]}


def _object(kind: str, metadata: Obj, **spec: object) -> Obj:
    return {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": metadata, "spec": spec}
