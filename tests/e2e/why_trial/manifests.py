"""Builds the manifests and images of the applications on which `skiffctl why` is scored."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from apimachinery import Obj
from tests.e2e.software import images
from tests.support.hosts.host import Host

PACKAGES = ("nginx-light", "redis-server", "postgresql", "gunicorn", "python3-flask", "curl", "sqlite3", "gzip", "tar")
#: Behaves like the entrypoint of the official image.
POSTGRES_ENTRYPOINT = """#!/bin/bash
set -e
if [ "$(id -u)" = 0 ]; then
  mkdir -p "$PGDATA"; chown -R postgres "$PGDATA"; chmod 700 "$PGDATA"
  exec chroot --userspec=postgres:postgres / "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  [ -n "$POSTGRES_PASSWORD" ] || { echo "Error: no superuser password; set POSTGRES_PASSWORD" >&2; exit 1; }
  initdb --no-sync --auth-host=scram-sha-256 --auth-local=trust --pwfile=<(echo "$POSTGRES_PASSWORD")
  echo "host all all all scram-sha-256" >> "$PGDATA/pg_hba.conf"
  echo "listen_addresses='*'" >> "$PGDATA/postgresql.conf"
fi
exec "$@"
"""
NGINX_CONF = """user www-data; pid /run/nginx.pid; error_log stderr notice; events {}
http { access_log /dev/stdout; include /etc/nginx/conf.d/*.conf; }
"""
IMAGES = {
    "nginx": ['CMD ["nginx", "-g", "daemon off;"]'],
    "redis": ["WORKDIR /data", 'ENTRYPOINT ["redis-server"]', 'CMD ["--protected-mode", "no"]'],
    "postgres": ["ENV PGDATA=/var/lib/postgresql/data", 'ENTRYPOINT ["/entrypoint.sh"]', 'CMD ["postgres"]'],
    "app": ["WORKDIR /app", 'CMD ["gunicorn", "--bind=0.0.0.0:8000", "main:app"]'],
}


@dataclass(frozen=True)
class Application:
    """`expect` is a regular expression that a diagnosis of `cause` matches. A healthy application has none."""

    cause: str
    expect: str
    objects: Sequence[Obj]


def load_images(host: Host, directory: Path) -> None:
    root = images.debian(directory / "root", *PACKAGES)
    for name in ("data", "app", "var/lib/nginx", "var/log/nginx", "var/lib/postgresql"):
        (root / name).mkdir(parents=True, exist_ok=True)
    for name, line in (("passwd", "postgres:x:999:999::/var/lib/postgresql:/bin/sh"), ("group", "postgres:x:999:")):
        with (root / "etc" / name).open("a") as file:
            print(line, file=file)
    (root / "entrypoint.sh").write_text(POSTGRES_ENTRYPOINT)
    (root / "entrypoint.sh").chmod(0o755)
    (root / "etc/nginx/nginx.conf").write_text(NGINX_CONF)
    (root / "etc/nginx/conf.d/default.conf").write_text("server { listen 80; root /usr/share/nginx/html; }")
    images.run("chroot", root, "python3", "-c", "import flask, gunicorn.app.wsgiapp, sqlite3")  # caches bytecode
    postgres = next(root.glob("usr/lib/postgresql/*/bin")).relative_to(root)
    images.load(host, "trial.local/tools:1", root, lines=[f"ENV PATH=/{postgres}:/usr/sbin:/usr/bin"])
    (directory / "empty").mkdir()
    for name, lines in IMAGES.items():
        images.load(host, f"trial.local/{name}:1", directory / "empty", base="trial.local/tools:1", lines=lines)
    images.forget()


def resource(api_version: str, kind: str, name: str, **fields: Any) -> Obj:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def pod(
    image: str,
    script: str = "",
    env: Mapping[str, str | tuple[str, str]] | None = None,
    mounts: Mapping[str, str] | None = None,
    spec: Obj | None = None,
    **fields: Any,
) -> Obj:
    """Returns a pod's spec. A pair in `env` is a Secret and its key. `mounts` has values such as "pvc/data"."""
    container: Obj = {"name": "main", "image": f"trial.local/{image}:1", "env": [], "volumeMounts": [], **fields}
    if script:
        container["command"] = ["sh", "-c", script]
    for name, value in (env or {}).items():
        if isinstance(value, str):
            container["env"].append({"name": name, "value": value})
        else:
            container["env"].append({"name": name, "valueFrom": {"secretKeyRef": {"name": value[0], "key": value[1]}}})
    volumes = []
    for path, source in (mounts or {}).items():
        kind, _, name = source.partition("/")
        sources: dict[str, Obj] = {
            "pvc": {"persistentVolumeClaim": {"claimName": name}},
            "configmap": {"configMap": {"name": name}},
            "empty": {"emptyDir": {}},
        }
        volumes.append({"name": name, **sources[kind]})
        container["volumeMounts"].append({"name": name, "mountPath": path})
    return {"terminationGracePeriodSeconds": 1, "containers": [container], "volumes": volumes, **(spec or {})}


def deployment(name: str, spec: Obj, replicas: int = 1) -> Obj:
    template = {"metadata": {"labels": {"app": name}}, "spec": spec}
    selector = {"matchLabels": {"app": name}}
    fields = {"replicas": replicas, "selector": selector, "template": template}
    return resource("apps/v1", "Deployment", name, spec=fields)


def job(name: str, spec: Obj, retries: int = 0) -> Obj:
    template = {"spec": {**spec, "restartPolicy": "Never"}}
    return resource("batch/v1", "Job", name, spec={"backoffLimit": retries, "template": template})


def cron_job(name: str, spec: Obj, schedule: str, **fields: Any) -> Obj:
    template = {"spec": job(name, spec)["spec"]}
    return resource("batch/v1", "CronJob", name, spec={"schedule": schedule, "jobTemplate": template, **fields})


def service(name: str, *ports: int, app: str = "", **fields: Any) -> Obj:
    listed = [{"name": f"p{port}", "port": port, **fields} for port in ports]
    return resource("v1", "Service", name, spec={"selector": {"app": app or name}, "ports": listed})


def ingress(host: str, backend: str, port: int, **fields: Any) -> Obj:
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": backend, "port": {"number": port}}}}
    spec = {"rules": [{"host": host, "http": {"paths": [path]}}], **fields}
    return resource("networking.k8s.io/v1", "Ingress", backend, spec=spec)


def claim(name: str, **fields: Any) -> Obj:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, **fields}
    return resource("v1", "PersistentVolumeClaim", name, spec=spec)


def config_map(name: str, data: Mapping[str, str]) -> Obj:
    return resource("v1", "ConfigMap", name, data=data)


def secret(name: str, **data: str) -> Obj:
    return resource("v1", "Secret", name, stringData=data)


def nginx(server: str, **fields: Any) -> list[Obj]:
    spec = pod("nginx", mounts={"/etc/nginx/conf.d": "configmap/site", **fields.pop("mounts", {})}, **fields)
    site = config_map("site", {"default.conf": f"server {{\nlisten 80;\n{server}\n}}\n"})
    return [site, deployment("web", spec), service("web", 80)]


def flask(view: str, setup: str = "", **fields: Any) -> list[Obj]:
    """Returns an application whose page / runs the statements `view`, and whose /healthz always succeeds."""
    code = (
        f"import os, sqlite3, time, uuid, flask\napp = flask.Flask(__name__)\n{setup}\n"
        f"@app.route('/healthz')\ndef health(): return 'ok'\n@app.route('/')\ndef index():\n    {view}\n"
    )
    probe = {"httpGet": {"path": "/healthz", "port": 8000}, "timeoutSeconds": 10}
    mounts = {"/app": "configmap/code", **fields.pop("mounts", {})}
    spec = pod("app", mounts=mounts, **{"readinessProbe": probe, **fields})
    return [config_map("code", {"main.py": code}), deployment("api", spec), service("api", 8000)]


def redis(*arguments: str, **fields: Any) -> list[Obj]:
    spec = pod("redis", args=["--protected-mode", "no", *arguments], **fields)
    return [deployment("cache", spec), service("cache", 6379)]


def postgres(mount_path: str = "/var/lib/postgresql/data", **fields: Any) -> list[Obj]:
    spec = pod("postgres", env={"POSTGRES_PASSWORD": ("db", "password")}, mounts={mount_path: "pvc/data"}, **fields)
    return [secret("db", password="s3cr3t-one"), claim("data"), deployment("db", spec), service("db", 5432)]


def worker(command: str, **fields: Any) -> Obj:
    return deployment("worker", pod("tools", f"while true; do {command}; sleep 4; done", **fields))


def visitor(url: str) -> Obj:
    """Returns a stand-in for users, who leave no log in the cluster."""
    return worker(f"curl -s -m 8 -o /dev/null {url}")
