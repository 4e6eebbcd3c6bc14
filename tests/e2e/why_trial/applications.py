"""Thirty broken and ten healthy applications. They and their expected causes were written without reading the rules."""

from tests.e2e.why_trial.manifests import (
    Application,
    claim,
    config_map,
    cron_job,
    deployment,
    flask,
    ingress,
    job,
    nginx,
    pod,
    postgres,
    redis,
    resource,
    secret,
    service,
    visitor,
    worker,
)

PASSWORD = {"PGPASSWORD": ("db", "password")}
WAIT_FOR_DB = "until pg_isready -q -h db; do sleep 2; done"
PAGE = "root /usr/share/nginx/html;"
UPLOAD = "os.makedirs('{0}', exist_ok=True); open(f'{0}/{{uuid.uuid4()}}', 'wb').write(os.urandom(400000)); return 'ok'"

NOT_READY = [
    Application("a semicolon is missing in nginx's configuration", r"default\.conf", nginx("root /srv\nindex a.html;")),
    Application(
        "nginx proxies to a Service that does not exist",
        "backend",
        nginx("location / { proxy_pass http://backend:8000; }"),
    ),
    Application("a Python module is missing", "psycopg2", flask("return 'ok'", "import psycopg2")),
    Application(
        "a variable has another name than the code reads",
        "DATABASE_URL",
        flask("return 'ok'", "url = os.environ['DATABASE_URL']", env={"DB_URL": "sqlite:///tmp/a"}),
    ),
    Application(
        "a Secret lacks the key",
        "api-token",
        [secret("api", api_token="s3cr3t-two"), worker("true", env={"TOKEN": ("api", "api-token")})],
    ),
    Application(
        "command replaces the entrypoint, and should be args",
        r"(?i)entrypoint|\bargs\b",
        postgres(command=["postgres", "-c", "shared_buffers=32MB"]),
    ),
    Application(
        "the StorageClass is of another cluster",
        "gp3",
        [claim("data", storageClassName="gp3"), *redis(mounts={"/data": "pvc/data"})],
    ),
    Application("500 cores are requested instead of 500m", r"(?i)cpu", redis(resources={"requests": {"cpu": "500"}})),
    Application(
        "nginx cannot write as an ordinary user",
        r"(?i)permission denied|may not write|cannot write",
        nginx(PAGE, securityContext={"runAsUser": 1000}),
    ),
    Application(
        "the readiness probe's path requires a login",
        "401",
        flask("return 'login', 401", readinessProbe={"httpGet": {"path": "/", "port": 8000}, "timeoutSeconds": 5}),
    ),
    Application("Redis forks into the background", r"(?i)background|foreground|daemon", redis("--daemonize", "yes")),
    Application(
        "a quota requires limits",
        r"(?i)quota",
        [resource("v1", "ResourceQuota", "team", spec={"hard": {"limits.memory": "1Gi"}}), *redis()],
    ),
    Application(
        "a migration uses a database that was never created",
        r'"shop" does not exist',
        [
            *postgres(),
            job("migrate", pod("tools", f"{WAIT_FOR_DB}; psql -h db -U postgres shop -c 'select 1'", PASSWORD)),
        ],
    ),
    Application("a flag of Redis is misspelt", "max-memory", redis("--max-memory", "64mb")),
    Application(
        "a number keeps its quotes from an env file",
        r"WORKERS|invalid literal",
        flask("return 'ok'", "count = int(os.environ['WORKERS'])", env={"WORKERS": '"4"'}),
    ),
]

ALL_READY = [
    Application(
        "uploads go next to the PVC's mount path",
        r"(?i)writable layer|/srv/uploads|outside",
        [
            claim("files"),
            *flask(UPLOAD.format("/srv/uploads"), mounts={"/srv/upload": "pvc/files"}),
            visitor("api:8000"),
        ],
    ),
    Application(
        "the PVC has the mount path of another vendor's image",
        r"(?i)writable layer|/var/lib/postgresql/data|outside",
        postgres("/bitnami/postgresql"),
    ),
    Application(
        "Redis writes to an emptyDir, and its PVC is not mounted",
        r"(?i)emptyDir|not mounted|no pod",
        [
            claim("cache-data"),
            *redis("--appendonly", "yes", mounts={"/data": "empty/cache-data"}),
            worker("redis-cli -h cache incr n"),
        ],
    ),
    Application(
        "a pipe hides that a backup finds no files",
        r"/srv/site|Cannot stat",
        [
            claim("backups"),
            job(
                "backup", pod("tools", "tar c /srv/site | gzip > /b/site.tgz; echo done", mounts={"/b": "pvc/backups"})
            ),
        ],
    ),
    Application(
        "child processes are killed at the memory limit",
        r"(?i)memory",
        [worker("python3 -c 'b = b\"x\" * 200_000_000' 2>/dev/null", resources={"limits": {"memory": "64Mi"}})],
    ),
    Application(
        "every page fails, since the migrations never ran",
        "no such table",
        [
            *flask("return str(sqlite3.connect('/tmp/db').execute('select * from posts').fetchall())"),
            visitor("api:8000"),
        ],
    ),
    Application(
        "nginx proxies to the wrong port",
        "8080",
        [
            *flask("return 'ok'"),
            *nginx("location / { proxy_pass http://api:8080; proxy_connect_timeout 2s; }"),
            visitor("web"),
        ],
    ),
    Application(
        "a client has an outdated password",
        r"(?i)password",
        [
            *postgres(),
            secret("old", password="s3cr3t-old"),
            worker("psql -h db -U postgres -c 'select 1'", env={"PGPASSWORD": ("old", "password")}),
        ],
    ),
    Application(
        "a variable refers to one that is defined after it",
        r"\$\(BUCKET\)|BUCKET.*(after|later|before)",
        [worker("true", env={"EXPORT_PATH": "exports/$(BUCKET)/daily", "BUCKET": "photos"})],
    ),
    Application(
        "the Service's selector has a typo",
        r"(?i)select",
        [deployment("frontend", pod("nginx")), service("web", 80, app="front-end")],
    ),
    Application(
        "the site has no index file",
        r"403|index",
        [
            config_map("pages", {"home.html": "hello"}),
            *nginx("root /srv;", mounts={"/srv": "configmap/pages"}),
            ingress("pages.example", "web", 80),
            visitor("web"),
        ],
    ),
    Application(
        "the Ingress's TLS Secret does not exist",
        "shop-tls",
        [*nginx(PAGE), ingress("shop.example", "web", 80, tls=[{"hosts": ["shop.example"], "secretName": "shop-tls"}])],
    ),
    Application(
        "Redis is full and rejects writes",
        "maxmemory",
        [*redis("--maxmemory", "100kb"), worker("redis-cli -h cache lpush jobs x")],
    ),
    Application(
        "the Service has the wrong protocol",
        "UDP",
        [deployment("web", pod("nginx")), service("web", 80, protocol="UDP")],
    ),
    Application(
        "a ServiceAccount may not list pods",
        r"(?i)forbidden|may not|cannot list",
        [
            worker(
                "cd /run/secrets/kubernetes.io/serviceaccount; curl -s --cacert ca.crt "
                '-H "Authorization: Bearer `cat token`" '
                "https://kubernetes.default.svc/api/v1/namespaces/`cat namespace`/pods"
            )
        ],
    ),
]

HEALTHY = [
    Application(
        "a database with a client and a backup",
        "",
        [
            *postgres(),
            claim("backups"),
            worker("psql -h db -U postgres -c 'select 1'", env=PASSWORD),
            job(
                "backup",
                pod(
                    "tools",
                    f"{WAIT_FOR_DB}; pg_dump -v -h db -U postgres | gzip > /b/a.gz",
                    PASSWORD,
                    {"/b": "pvc/backups"},
                ),
            ),
        ],
    ),
    Application(
        "a chart's Service has an HTTPS port that nobody uses",
        "",
        [deployment("web", pod("nginx")), service("web", 80, 443), ingress("plain.example", "web", 80)],
    ),
    Application(
        "a canary is scaled to zero",
        "",
        [*nginx(PAGE), deployment("canary", pod("nginx"), replicas=0), service("canary", 80)],
    ),
    Application("a cache without persistence", "", [*redis("--save", ""), worker("redis-cli -h cache incr n")]),
    Application(
        "scanners request pages that do not exist",
        "",
        [*nginx(PAGE), worker("curl -s web/wp-login.php web/.env web/ >/dev/null")],
    ),
    Application(
        "an API requires a login",
        "",
        [*flask("return 'login', 401"), ingress("api.example", "api", 8000), visitor("api:8000")],
    ),
    Application(
        "thumbnails are cached in /tmp, and the PVC is still empty",
        "",
        [
            claim("files"),
            *flask(UPLOAD.format("/tmp/thumbnails"), mounts={"/srv/files": "pvc/files"}),
            visitor("api:8000"),
        ],
    ),
    Application(
        "a Job succeeds at its second attempt",
        "",
        [
            claim("state"),
            job(
                "import",
                pod(
                    "tools",
                    "test -e /s/a || { touch /s/a; echo 'error: busy'; exit 1; }; echo '12 rows, 0 errors, 0 failed'",
                    mounts={"/s": "pvc/state"},
                ),
                retries=2,
            ),
        ],
    ),
    Application(
        "a yearly CronJob has not used its PVC yet",
        "",
        [claim("reports"), cron_job("report", pod("tools", "date > /r/a", mounts={"/r": "pvc/reports"}), "0 3 1 7 *")],
    ),
    Application(
        "variables hold templates for the application",
        "",
        [
            worker(
                'echo "level=info msg=synced errors=0"',
                env={
                    "LOG_FORMAT": "${time} ${level}",
                    "ARCHIVE_NAME": "dump-$(date +%F)",
                    "BANNER": "Welcome\nto the shop\n",
                },
            )
        ],
    ),
]
