"""`skiff compose` with real containers, on a rootless cluster and on root's."""

import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from tests.e2e.cluster import ROOT
from tests.e2e.rootless.pods import CURL, expect
from tests.e2e.software import images
from tests.support.hosts.host import Host
from tests.support.hosts.rootless import ADDRESS, User

pytestmark = pytest.mark.timeout(1200)
STATE = ".local/state/skiff/compose"
#: Stand-ins for the sample's two images, from Debian's packages.
BASE_IMAGES = """
FROM scratch AS python
ADD root.tar /
ENV PYTHONPATH=/opt/python PATH=/opt/python/bin:/usr/sbin:/usr/bin PIP_BREAK_SYSTEM_PACKAGES=1 PIP_NO_INDEX=1
FROM python AS postgres
ENV PGDATA=/var/lib/postgresql/data
RUN ln -sf /usr/lib/postgresql/*/bin/* /usr/bin/ && install -d -m 700 -o nobody $PGDATA
USER nobody
STOPSIGNAL SIGINT
CMD if [ ! -e $PGDATA/PG_VERSION ]; then echo $POSTGRES_PASSWORD > /tmp/p; initdb -N -U postgres --pwfile=/tmp/p; \
  echo host all all all md5 >> $PGDATA/pg_hba.conf; fi; exec postgres -h 0.0.0.0
"""
FEATURES = """
services:
  setup:
    image: skiff.local/toolbox
    command: [sh, -c, "sleep 2; echo prepared >> /work/log"]
    volumes: ["work:/work"]
    networks: [back]
  private:
    image: skiff.local/toolbox
    command: httpd -f -p 81 -h /work
    ports: ["127.0.0.1:8101:81"]
    volumes: ["work:/work"]
    networks: [back]
    stop_grace_period: 1s
  web:
    build:
      dockerfile_inline: "FROM skiff.local/toolbox\\nARG A\\nRUN mkdir /seed; echo $$A > /seed/a"
      args: {A: seeded}
    entrypoint: [sh, -ec]
    command: ['{ cat /work/log /seed/a /run/secrets/key /motd; echo "$$TEXT"; } > /site/index.html; httpd -f -h /site']
    environment: {A: other, TEXT: "$$(A) $$$$"}
    healthcheck: {test: 'test "$$(cat /seed/a)" = seeded', interval: 1s}
    depends_on: {setup: {condition: service_completed_successfully}}
    ports: ["8100:80"]
    volumes: ["work:/work:ro", "/seed", "./site:/site"]
    secrets: [key]
    configs: [motd]
    stop_grace_period: 1s
networks: {back: {}}
volumes: {work: {}}
secrets: {key: {file: key}}
configs: {motd: {content: "welcome\\n"}}
"""


def check_features(user: User, address: str) -> None:
    """Runs FEATURES with `user`'s shell in the cluster of its context, and expects the public port at `address`."""
    user.write("features/compose.yaml", FEATURES)
    up = "cd features; mkdir -p site; echo {} > key; skiff compose up".format
    output = user.sh(up("first"))
    assert f"http://{address}:8100\n" in output
    assert "http://127.0.0.1:8101\n" in output
    assert user.sh(f"{CURL} {address}:8100").splitlines() == ["prepared", "seeded", "first", "welcome", "$(A) $$"]
    assert user.sh(f"{CURL} localhost:8101/log") == "prepared"
    user.sh(f"{CURL} {ADDRESS}:8101/log", fails=True)
    connect = "skiffctl -n features exec deploy/{} -- nc -w 3 private 81".format
    user.sh(connect("private"))
    assert "bad address" not in user.sh(connect("web"), fails=True)
    assert re.findall(r"starting (\w+)", user.sh(up("first"))) == ["setup"]
    assert re.findall(r"starting (\w+)", user.sh(up("second"))) == ["setup", "web"]
    assert user.sh(f"{CURL} {address}:8100").split()[:5] == [*["prepared"] * 3, "seeded", "second"]
    assert user.sh("stat -c %U features/site") == "developer"
    user.sh("cd features; skiff compose down --volumes", fails=True)
    user.sh("cd features; skiff compose down --volumes --yes")
    assert user.sh("skiffctl -n features get all,pvc,secrets -o name") == ""


@pytest.mark.timeout(3600)  # builds are slow in a guest
def test_flask_and_postgresql_keep_their_data(host: Host, user: User, tmp_path: Path) -> None:
    root = images.python(tmp_path / "root", "flask", "psycopg2-binary", "pip", more=["postgresql"])
    user.write("base/Dockerfile", BASE_IMAGES)
    unused = [f"--exclude={pattern}" for pattern in ("libLLVM*", "libz3*", "bitcode", "perl*", "i18n")]
    with subprocess.Popen(["tar", "-c", *unused, "-C", root, "."], stdout=subprocess.PIPE) as tar:
        subprocess.run(host.command("sh", "-c", f"cat > {user.home}/base/root.tar"), stdin=tar.stdout, check=True)
    assert tar.returncode == 0
    shutil.rmtree(root)
    builds = "skiff image build -t python:3-slim --target=python base && skiff image build -t postgres:15 base"
    user.sh(
        f"skiff dev --containers --state-dir={STATE} -- sh -c '{builds}'; cp -r {ROOT}/deploy/samples/compose visits"
    )
    try:
        print(output := user.sh("cd visits; skiff compose up"))
        assert "http://127.0.0.1:8000\n" in output
        assert user.sh(f"{CURL} localhost:8000") == "Hello, visitor 1"
        watcher = user.sh("cd visits; skiff compose up --watch > ../watch.log 2>&1 & echo $!")
        expect(user, "grep -c Watching watch.log", "1")
        user.sh("sed -i s/Hello/Welcome/ visits/app.py")
        expect(user, "grep -c Watching watch.log", "2")
        print(user.sh(f"kill {watcher}; cat watch.log"))
        assert user.sh(f"{CURL} localhost:8000") == "Welcome, visitor 2"
        user.sh(f"skiff down --state-dir={STATE}; cd visits; skiff compose up")
        assert user.sh(f"{CURL} localhost:8000") == "Welcome, visitor 3"
        user.sh("cd visits; skiff compose down; skiff compose up")
        assert user.sh(f"{CURL} localhost:8000") == "Welcome, visitor 4"
    finally:
        user.sh(f"skiff delete --yes --state-dir={STATE}")


def test_features_on_roots_cluster(host: Host, user: User) -> None:
    host.skiff("up", host.cgroup_flag)
    user.sh("mkdir -p features/site")
    try:
        check_features(
            replace(user, name="root", path=f"{user.path}:/usr/sbin", kubeconfig=str(host.kubeconfig)), ADDRESS
        )
    finally:
        host.delete_node()
        shutil.rmtree(f"{user.home}/features")


def test_features_on_a_rootless_cluster(shell: User) -> None:
    check_features(shell, "127.0.0.1")


def test_a_bind_mount_does_not_end_up_in_the_nodes_memory(host: Host, shell: User) -> None:
    host.sh(f"install -d -o {shell.name} /var/lib/later")
    shell.write("later/compose.yaml", "services: {app: {image: skiff.local/toolbox, volumes: [/var/lib/later:/data]}}")
    assert "does not see the host's /var/lib/later" in shell.sh("cd later; skiff compose up", fails=True)


def test_a_crashing_service_is_explained(shell: User) -> None:
    shell.write("crash/compose.yaml", "services: {app: {image: skiff.local/toolbox, command: cat /missing.conf}}")
    error = shell.sh("cd crash; skiff compose up", fails=True)
    assert "service app has failed" in error
    assert "/missing.conf" in error


def test_nothing_is_applied_to_foreign_namespaces_or_from_invalid_projects(shell: User) -> None:
    shell.write("bad/compose.yaml", "services: {a: {image: x}, b: {image: x, dns_search: ['no spaces']}}")
    assert "does not belong" in shell.sh("cd bad; skiff compose -p kube-system down", fails=True)
    assert "no spaces" in shell.sh("cd bad; skiff compose up", fails=True)
    shell.sh("skiffctl get namespace bad", fails=True)
