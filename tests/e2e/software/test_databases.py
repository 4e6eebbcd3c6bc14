"""Databases and brokers: what they store stays when a part of them is lost."""

from __future__ import annotations

import itertools
import json
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.e2e.cluster import eventually
from tests.e2e.software.images import PYTHON, debian, python, run, version
from tests.e2e.software.trial import Trial

pytestmark = pytest.mark.opt_in("SKIFF_TEST_SOFTWARE")
NUMBERS = itertools.count(1)


def test_patroni(trial: Trial) -> None:
    """Three members elect a leader through Endpoints, and fail over without losing data."""
    root = debian(trial.directory, "patroni", "python3-kubernetes", "postgresql-15", "locales", "gzip")
    run("chroot", root, "localedef", "-i", "en_US", "-f", "UTF-8", "en_US.UTF-8")
    (root / "usr/local/bin").mkdir(parents=True, exist_ok=True)
    (root / "usr/local/bin/patroni").symlink_to("/usr/bin/patroni")
    (root / "entrypoint.sh").write_text((trial.sources / "patroni/kubernetes/entrypoint.sh").read_text())
    (root / "home/postgres").mkdir(parents=True)
    (root / "home/postgres").chmod(0o777)
    (root / "etc/passwd").open("a").write("postgres:x:101:103::/home/postgres:/bin/bash\n")
    path = "PATH=/usr/lib/postgresql/15/bin:/usr/sbin:/usr/bin"
    start = ["USER 101", 'CMD ["/bin/bash", "/entrypoint.sh"]', f"ENV {path}", "ENV LC_ALL=en_US.UTF-8"]
    trial.image("docker.io/library/patroni:latest", root, lines=start)
    trial.program = f"Patroni {version('patroni')} with PostgreSQL {version('postgresql-15')}"
    manifest = (trial.sources / "patroni/kubernetes/patroni_k8s.yaml").read_text()
    trial.apply(manifest.replace("namespace: default", f"namespace: {trial.namespace}"))
    trial.rollout("statefulset/patronidemo")

    def sql(statement: str, at: str = "patronidemo") -> str:
        where = ("env", "PGPASSWORD=zalando", "psql", f"--host={at}", "--username=postgres", "-tAc", statement)
        return trial.inside("patronidemo-1", *where)

    def leader() -> str:
        return trial.field("endpoints/patronidemo", ".metadata.annotations.leader")

    sql("create table t as select 42 as x")
    eventually(lambda: sql("select x from t", "patronidemo-repl") == "42", "a replica has the table")
    first = leader()
    trial.kubectl("delete", "pod", "-n", trial.namespace, first, "--wait=false")
    eventually(lambda: leader() not in ("", first), "another member leads")
    eventually(lambda: sql("insert into t values (43) returning x").startswith("43"), "the new leader takes writes")
    trial.rollout("statefulset/patronidemo")
    eventually(lambda: sql("select count(*) from t", "patronidemo-repl") == "2", "the others follow")


#: What the images `rabbitmq`, `mysql` and `wordpress` do when they start.
RABBITMQ = """#!/bin/sh
echo "$RABBITMQ_ERLANG_COOKIE" > ~/.erlang.cookie
chmod 400 ~/.erlang.cookie
exec rabbitmq-server
"""
MYSQL = """#!/bin/sh
mkdir -p /run/mysqld
[ -d /var/lib/mysql/mysql ] || mariadb-install-db --force --user=root --datadir=/var/lib/mysql >/dev/null
cat >/tmp/accounts.sql <<END
create database if not exists $MYSQL_DATABASE;
create or replace user $MYSQL_USER identified by '$MYSQL_PASSWORD';
grant all on $MYSQL_DATABASE.* to $MYSQL_USER;
END
exec mariadbd --user=root --datadir=/var/lib/mysql --bind-address=0.0.0.0 --init-file=/tmp/accounts.sql
"""
WORDPRESS = """#!/bin/sh
[ -e /var/www/html/index.php ] || cp -r /usr/share/wordpress/. /var/www/html
cat >/var/www/html/wp-config.php <<'END'
<?php
define('DB_NAME', 'wordpress');
define('DB_HOST', getenv('WORDPRESS_DB_HOST'));
define('DB_USER', getenv('WORDPRESS_DB_USER'));
define('DB_PASSWORD', getenv('WORDPRESS_DB_PASSWORD'));
define('WP_HTTP_BLOCK_EXTERNAL', true);
$table_prefix = 'wp_';
defined('ABSPATH') || define('ABSPATH', __DIR__ . '/');
require_once ABSPATH . 'wp-settings.php';
END
exec php.default -d extension=mysqlnd -d extension=mysqli -S 0.0.0.0:80 -t /var/www/html
"""


def entry(root: Path, script: str) -> list[str]:
    (root / "entry.sh").write_text(script)
    (root / "entry.sh").chmod(0o755)
    return ['CMD ["/entry.sh"]']


def test_rabbitmq(trial: Trial) -> None:
    """Three members discover each other through the API. A replicated queue survives the loss of its leader."""
    root = debian(trial.directory, "rabbitmq-server", "curl", "procps")
    trial.program = f"RabbitMQ {version('rabbitmq-server')}"
    lines = ["ENV PATH=/usr/lib/rabbitmq/bin:/usr/sbin:/usr/bin", "ENV HOME=/var/lib/rabbitmq", "ENV LC_ALL=C.UTF-8"]
    trial.image("docker.io/library/rabbitmq:3.8", root, lines=[*lines, *entry(root, RABBITMQ)])
    trial.changed += ["RBAC `v1` for `v1beta1`", "the image is not pulled `Always`"]
    for name in ("rbac", "configmap", "services", "statefulset"):
        text = (trial.sources / f"diy-kubernetes-examples/minikube/{name}.yaml").read_text()
        text = text.replace("k8s.io/v1beta1", "k8s.io/v1").replace(": Always", ": IfNotPresent")
        trial.apply(text.replace("namespace: test-rabbitmq", f"namespace: {trial.namespace}"))
    trial.rollout("statefulset/rabbitmq", seconds=600)  # their probes come once a minute

    def api(pod: str, path: str, *data: str) -> Any:
        requested = ("curl", "-sf", "-uguest:guest", *data, f"http://localhost:15672/api/{path}")
        return json.loads(trial.inside(pod, *requested) or "null")

    eventually(lambda: len(api("rabbitmq-1", "nodes")) == 3, "the three are one cluster")
    api("rabbitmq-1", "queues/%2F/q", "-XPUT", '-d{"durable": true, "arguments": {"x-queue-type": "quorum"}}')
    message = {"properties": {"delivery_mode": 2}, "routing_key": "q", "payload": "kept", "payload_encoding": "string"}
    sent = api("rabbitmq-1", "exchanges/%2F/amq.default/publish", f"-d{json.dumps(message)}")
    assert sent == {"routed": True}
    leader = api("rabbitmq-1", "queues/%2F/q")["leader"].removeprefix("rabbit@").partition(".")[0]
    other = next(pod for pod in ("rabbitmq-0", "rabbitmq-1") if pod != leader)
    trial.kubectl("delete", "pod", "-n", trial.namespace, leader, "--wait=false")
    read = '-d{"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}'
    eventually(lambda: api(other, "queues/%2F/q/get", read)[0]["payload"] == "kept", "another member has the message")


def test_wordpress(trial: Trial) -> None:
    """The Kubernetes tutorial, with `kubectl apply -k`. The site survives deleting both pods."""
    trial.program = "WordPress {} with MariaDB {}"
    mysql = debian(trial.directory / "mysql", "mariadb-server")
    trial.image("docker.io/library/mysql:8.0", mysql, lines=entry(mysql, MYSQL))
    site = debian(
        trial.directory / "wordpress", "wordpress", "wordpress-theme-twentytwentythree", "php-cli", "php-mysql", "curl"
    )
    trial.image("docker.io/library/wordpress:6.2.1-apache", site, lines=entry(site, WORDPRESS))
    trial.program = f"WordPress {version('wordpress')} with MariaDB {version('mariadb-server')}"
    shutil.copytree(trial.sources / "website/content/en/examples/application/wordpress", trial.directory / "site")
    (trial.directory / "site/kustomization.yaml").write_text(
        "secretGenerator: [{name: mysql-pass, literals: [password=known]}]\n"
        "resources: [mysql-deployment.yaml, wordpress-deployment.yaml]\n"
    )
    trial.kubectl("apply", "-n", trial.namespace, "-k", f"{trial.directory}/site")
    trial.rollout("deployment/wordpress-mysql", "deployment/wordpress")

    def fetch(path: str, *more: str) -> str:
        address = trial.field("service/wordpress", ".status.loadBalancer.ingress[0].ip")
        return trial.kubectl.cluster.run("curl", "-sL", *more, f"http://{address}/{path}").stdout

    eventually(lambda: "Site Title" in fetch("wp-admin/install.php?step=1"), "it asks for a title")
    form = {"weblog_title": "A site in skiff", "user_name": "me", "admin_email": "me@example.com", "blog_public": "0"}
    form |= {"admin_password": "a-long-one", "admin_password2": "a-long-one", "pw_weak": "on"}
    fetch("wp-admin/install.php?step=2", *(f"-d{key}={value}" for key, value in form.items()))
    eventually(lambda: "A site in skiff" in fetch(""), "the site is there")
    trial.kubectl("delete", "pod", "-n", trial.namespace, "--all")
    eventually(lambda: "A site in skiff" in fetch(""), "the site is there again")


def test_minio(trial: Trial) -> None:
    """Its chart with four servers. Objects stay readable with one server down, and after `helm upgrade`."""
    version_output = trial.kubectl.cluster.run(trial.sources / "minio/bin/minio", "--version").stdout.split()
    trial.program = f"MinIO {version_output[2].removeprefix('RELEASE.').partition('T')[0]}"
    chart = trial.sources / "minio/helm/minio"
    values = yaml.safe_load((chart / "values.yaml").read_text())
    server, client = (f"{values[key]['repository']}:{values[key]['tag']}" for key in ("image", "mcImage"))
    trial.built("docker.io/library/minio:program", "minio/bin/minio", destination="usr/bin")
    script = trial.directory / "entry/usr/bin/docker-entrypoint.sh"
    script.parent.mkdir(parents=True)
    script.write_text('#!/bin/sh\nexec "$@"\n')
    script.chmod(0o755)
    trial.image(server, trial.directory / "entry", base="docker.io/library/minio:program")
    trial.built(client, "minio-client/bin/mc", destination="usr/bin")
    trial.changed.append("the size: 4 servers with 1 GiB each for 16 with 500")
    size = ("--set=replicas=4", "--set=persistence.size=1Gi", "--set=resources.requests.memory=256Mi")
    buckets = ("--set=buckets[0].name=photos", "--set=buckets[0].policy=none", "--set=buckets[0].purge=false")
    login = ("--set=rootUser=someone", "--set=rootPassword=a-long-one")
    trial.helm("install", "minio", str(chart), *size, *buckets, *login, "--wait", "--timeout=4m")

    def mc(command: str) -> str:
        host = "http://someone:a-long-one@minio:9000"
        words = (
            "run",
            "-i",
            "--rm",
            "--quiet",
            f"--image={client}",
            "--image-pull-policy=IfNotPresent",
            "--restart=Never",
        )
        shell = ("--command", "--", "sh", "-c", f"export MC_HOST_here={host}; {command}")
        return trial.kubectl(*words, "-n", trial.namespace, f"client-{next(NUMBERS)}", *shell).stdout

    mc("echo a sunset | mc pipe here/photos/1")
    trial.kubectl("delete", "pod", "-n", trial.namespace, "minio-2", "--wait=false")
    assert "a sunset" in mc("mc cat here/photos/1")
    trial.rollout("statefulset/minio")
    trial.helm("upgrade", "minio", str(chart), "--reuse-values", "--set=podLabels.new=yes", "--wait", "--timeout=4m")
    trial.rollout("statefulset/minio", seconds=240)
    eventually(lambda: "a sunset" in mc("mc cat here/photos/1"), "the object is there after the upgrade")


JETSTREAM = """
import asyncio, sys, nats
async def main():
    client = await nats.connect("nats://nats:4222")
    stream = client.jetstream(timeout=20)
    if sys.argv[1] == "write":
        await stream.add_stream(name="orders", subjects=["orders.*"], num_replicas=3)
        await stream.publish("orders.new", b"two coffees")
        print((await stream.stream_info("orders")).cluster.leader)
    else:
        print((await stream.get_last_msg("orders", "orders.new")).data.decode())
asyncio.run(main())
"""


def test_nats(trial: Trial) -> None:
    """Its chart with three servers and JetStream. A stream survives deleting its leader, then all pods."""
    server = debian(trial.directory / "server", "nats-server")
    trial.program = f"NATS {version('nats-server')}"
    chart = trial.sources / "nats-k8s/helm/charts/nats"
    image = yaml.safe_load((chart / "values.yaml").read_text())["container"]["image"]
    trial.image(f"docker.io/library/nats:{image['tag']}", server, lines=['ENTRYPOINT ["nats-server"]'])
    client = python(trial.directory / "client", "nats-py")
    (client / "client.py").write_text(JETSTREAM)
    trial.image("docker.io/library/nats-client:latest", client, lines=[*PYTHON, 'CMD ["sleep", "infinity"]'])
    trial.changed.append("no reloader and no nats-box, whose binaries were unavailable")
    three = ("--set=config.cluster.enabled=true", "--set=config.jetstream.enabled=true")
    trial.helm("install", "nats", str(chart), *three, "--set=reloader.enabled=false", "--set=natsBox.enabled=false")
    in_namespace = ("-n", trial.namespace)
    trial.kubectl("run", "client", *in_namespace, "--image=nats-client", "--image-pull-policy=IfNotPresent")
    trial.rollout("statefulset/nats")
    trial.wait("condition=Ready", "pod/client")

    def client_says(word: str) -> str:
        return trial.inside("client", "python3", "/client.py", word)

    leader = eventually(lambda: client_says("write"), "the stream is made")
    trial.kubectl("delete", "pod", *in_namespace, leader, "--wait=false")
    eventually(lambda: client_says("read") == "two coffees", "the others have the message")
    trial.rollout("statefulset/nats")
    trial.kubectl("delete", "pod", *in_namespace, "-l", "app.kubernetes.io/name=nats")
    eventually(lambda: client_says("read") == "two coffees", "it was on the volumes")
    trial.helm("uninstall", "nats", "--wait")
