"""What Python teams run."""

from __future__ import annotations

import base64
import functools
import re
import sys

import pytest
import yaml

from tests.e2e.cluster import eventually
from tests.e2e.software.images import CONDA, PYTHON, conda, debian, python, run, version
from tests.e2e.software.trial import Trial
from tests.support.waiting import TIMEOUT_FACTOR

pytestmark = pytest.mark.opt_in("SKIFF_TEST_SOFTWARE")
CLUSTER = """
apiVersion: kubernetes.dask.org/v1
kind: DaskCluster
metadata: {name: simple}
spec:
  worker:
    replicas: 2
    spec:
      containers:
      - name: worker
        image: ghcr.io/dask/dask:latest
        imagePullPolicy: IfNotPresent
        args: [dask, worker, --name, $(DASK_WORKER_NAME), --dashboard, --dashboard-address, "8788"]
        ports: [{name: http-dashboard, containerPort: 8788, protocol: TCP}]
  scheduler:
    spec:
      containers:
      - name: scheduler
        image: ghcr.io/dask/dask:latest
        imagePullPolicy: IfNotPresent
        args: [dask, scheduler]
        ports:
        - {name: tcp-comm, containerPort: 8786, protocol: TCP}
        - {name: http-dashboard, containerPort: 8787, protocol: TCP}
        readinessProbe: {httpGet: {port: http-dashboard, path: /health}, initialDelaySeconds: 5, periodSeconds: 10}
    service:
      type: NodePort
      selector: {dask.org/cluster-name: simple, dask.org/component: scheduler}
      ports:
      - {name: tcp-comm, protocol: TCP, port: 8786, targetPort: tcp-comm}
      - {name: http-dashboard, protocol: TCP, port: 8787, targetPort: http-dashboard}
"""


def test_dask(trial: Trial) -> None:
    """A DaskCluster computes, scales with `kubectl scale`, and is deleted with its pods."""
    root = python(trial.directory, "dask-kubernetes", "distributed", "dask")
    trial.program = f"Dask's operator {version('dask_kubernetes', root)}"
    trial.changed.append("`dask scheduler` for `dask-scheduler`, which the newest Dask does not have")
    operator = 'ENTRYPOINT ["kopf", "run", "-m", "dask_kubernetes.operator.controller"]'
    trial.image(
        "ghcr.io/dask/dask-kubernetes-operator:set-by-chartpress", root, lines=[*PYTHON, "ENV USER=dask", operator]
    )
    trial.image("ghcr.io/dask/dask:latest", root, lines=PYTHON)
    chart = trial.sources / "dask-kubernetes/dask_kubernetes/operator/deployment/helm/dask-kubernetes-operator"
    trial.helm("install", "dask", str(chart), "--wait", "--timeout=2m")
    trial.apply(CLUSTER, remove=False)
    count = "from distributed import Client; c = Client('tcp://simple-scheduler:8786', timeout=30); "
    count += "print(sum(c.gather(c.map(lambda x: x * x, range(10)))), len(c.scheduler_info()['workers']))"

    def computes(workers: int) -> None:
        what = ("deployment/simple-scheduler", "python3", "-c", count)
        eventually(lambda: trial.inside(*what) == f"285 {workers}", f"{workers} workers compute", 240)

    computes(2)
    trial.kubectl("scale", "-n", trial.namespace, "daskworkergroup/simple-default", "--replicas=3")
    computes(3)
    trial.kubectl("delete", "-n", trial.namespace, "daskcluster/simple", "--timeout=90s")
    eventually(lambda: "simple" not in trial.field("pods", ".items[*].metadata.name"), "its pods are gone")
    trial.helm("uninstall", "dask", "--wait")


SUBMIT = """
apiVersion: batch/v1
kind: Job
metadata: {name: submit}
spec:
  template:
    spec:
      restartPolicy: Never
      serviceAccountName: spark
      containers:
      - name: submit
        image: spark
        imagePullPolicy: IfNotPresent
        command:
        - spark-submit
        - --master=k8s://https://kubernetes.default.svc:443
        - --deploy-mode=cluster
        - --name=spark-pi
        - --conf=spark.kubernetes.container.image=spark
        - --conf=spark.kubernetes.authenticate.driver.serviceAccountName=spark
        - --conf=spark.kubernetes.namespace=PLACE
        - --conf=spark.kubernetes.submission.connectionTimeout=60000
        - --conf=spark.kubernetes.driver.connectionTimeout=60000
        - --conf=spark.executor.instances=2
        - --conf=spark.executor.memory=512m
        - --conf=spark.driver.memory=512m
        - --conf=spark.kubernetes.executor.request.cores=0.1
        - --conf=spark.kubernetes.driver.request.cores=0.1
        - local:///opt/spark/examples/src/main/python/pi.py
        - "200"
"""
#: What Spark's image does: `driver` and `executor` are the first words that the cluster starts it with.
SPARK = """#!/bin/bash
role=$1
shift
case $role in
driver) exec spark-submit --conf "spark.driver.bindAddress=$SPARK_DRIVER_BIND_ADDRESS" --deploy-mode client "$@" ;;
executor)
  mapfile -t options < <(env | sed -n 's/^SPARK_JAVA_OPT_[0-9]*=//p')
  exec java "${options[@]}" "-Xmx$SPARK_EXECUTOR_MEMORY" -cp "$SPARK_HOME/conf:$SPARK_HOME/jars/*" \\
    org.apache.spark.scheduler.cluster.k8s.KubernetesExecutorBackend --driver-url "$SPARK_DRIVER_URL" \\
    --executor-id "$SPARK_EXECUTOR_ID" --cores "$SPARK_EXECUTOR_CORES" --app-id "$SPARK_APPLICATION_ID" \\
    --hostname "$SPARK_EXECUTOR_POD_IP" --resourceProfileId "$SPARK_RESOURCE_PROFILE_ID" \\
    --podName "$SPARK_EXECUTOR_POD_NAME" ;;
*) exec "$role" "$@" ;;
esac
"""


def test_spark(trial: Trial) -> None:
    """`spark-submit` in cluster mode computes π, replaces a deleted executor and cleans up."""
    root = conda(trial.directory, "pyspark", "openjdk=17", "procps-ng")
    trial.program = f"Apache Spark {version('pyspark', root)}"
    library = next(root.glob("opt/conda/lib/python3*/site-packages/pyspark"))
    (root / "opt/spark").symlink_to(f"/{library.relative_to(root)}")
    (root / "entry.sh").write_text(SPARK)
    (root / "entry.sh").chmod(0o755)
    home = ("ENV SPARK_HOME=/opt/spark", "ENV JAVA_HOME=/opt/conda/lib/jvm")
    trial.image("docker.io/library/spark:latest", lines=[CONDA, *home, 'ENTRYPOINT ["/entry.sh"]'])
    place = ("-n", trial.namespace)
    trial.editor("spark")
    trial.apply(SUBMIT.replace("PLACE", trial.namespace))

    def executors() -> list[str]:
        return trial.field("pods -l spark-role=executor", ".items[*].metadata.name").split()

    eventually(lambda: len(executors()) == 2, "two executors", seconds=400)
    trial.kubectl("delete", "pod", *place, executors()[0])
    trial.wait("condition=Complete", "job/submit", seconds=280)
    driver = trial.field("pods -l spark-role=driver", ".items[0].metadata.name")
    eventually(lambda: trial.field(f"pod/{driver}", ".status.phase") == "Succeeded", "the driver is done")
    assert "Pi is roughly 3.1" in trial.kubectl("logs", *place, driver).stdout
    eventually(lambda: not executors(), "the executors are gone")


def test_jupyterhub(trial: Trial) -> None:
    """Its full chart, with scheduler, image pullers and NetworkPolicies. A notebook's files survive a pod deletion;
    `helm upgrade` works.
    """
    chart = trial.sources / "zero-to-jupyterhub-k8s/jupyterhub"
    values = yaml.safe_load((chart / "values.yaml").read_text())

    def image(*path: str) -> str:
        image_values = functools.reduce(dict.__getitem__, path, values)["image"]
        return f"{image_values['name']}:{image_values['tag']}"

    packages = ("jupyterhub", "jupyterhub-kubespawner", "jupyterhub-idle-culler", "jupyterlab")
    root = python(trial.directory / "hub", *packages, more=("python3-pycurl", "libstdc++6", "tini"))
    trial.program = f"JupyterHub {version('jupyterhub', root)}"
    trial.changed.append("the version of its scheduler")
    (root / "home/jovyan").mkdir(parents=True)
    (root / "etc/passwd").open("a").write("jovyan:x:1000:1000::/home/jovyan:/bin/bash\n")
    lines = ("ENV HOME=/home/jovyan", "USER 1000", 'ENTRYPOINT ["tini", "--"]')
    paths = ("ENV JUPYTER_CONFIG_PATH=/opt/python/etc/jupyter", "ENV JUPYTER_PATH=/opt/python/share/jupyter")
    trial.image(image("hub"), root, lines=[*PYTHON, *paths, *lines, "WORKDIR /srv/jupyterhub"])
    (trial.directory / "empty").mkdir()
    trial.image(image("singleuser"), trial.directory / "empty", base=image("hub"), lines=["WORKDIR /home/jovyan"])
    proxy = conda(trial.directory / "proxy", "configurable-http-proxy")
    trial.image(image("proxy", "chp"), proxy, lines=[CONDA, 'ENTRYPOINT ["configurable-http-proxy"]'])
    tools = debian(trial.directory / "tools", "iptables")
    (tools / "usr/sbin/iptables").symlink_to("iptables-nft")
    trial.image(image("singleuser", "networkTools"), tools)
    trial.built(image("prePuller", "hook"), "zero-to-jupyterhub-k8s/bin/image-awaiter", destination="")
    trial.built(image("scheduling", "userScheduler"), "kubernetes/bin/kube-scheduler")
    pause = 'ENTRYPOINT ["sleep", "infinity"]'
    trial.image(
        image("prePuller", "pause"), trial.directory / "empty", base="skiff.local/toolbox:latest", lines=[pause]
    )
    settings = ("--set=hub.config.Authenticator.allow_all=true", "--set=hub.config.DummyAuthenticator.password=known")
    # A busy machine takes over 30 s to start a notebook.
    timeout = f"--set=hub.config.KubeSpawner.http_timeout={240 * TIMEOUT_FACTOR}"
    trial.helm("install", "hub", str(chart), *settings, timeout, "--wait", "--timeout=280s")
    jar = trial.directory / "cookies"

    def visit(path: str, *more: str) -> str:
        address = trial.field("service/proxy-public", ".status.loadBalancer.ingress[0].ip")
        words = ("curl", "-sL", "-b", str(jar), "-c", str(jar), *more, f"http://{address}/{path}")
        return trial.kubectl.cluster.run(*words).stdout

    def has_notebook() -> bool:
        visit("hub/spawn")  # starts one if the hub knows of none
        return "JupyterLab" in visit("user/me/lab")

    def notebook() -> None:
        eventually(has_notebook, "there is a notebook", seconds=240, pause=2)

    eventually(lambda: "_xsrf" in visit("hub/login"), "it asks who I am")
    secret = re.findall(r'name="_xsrf" value="([^"]+)', visit("hub/login"))[0]
    visit("hub/login", "-dusername=me", "-dpassword=known", "--data-urlencode", f"_xsrf={secret}")
    notebook()
    assert trial.field("pod/jupyter-me", ".spec.schedulerName").endswith("user-scheduler")
    trial.inside("jupyter-me", "sh", "-c", "echo kept > /home/jovyan/file")
    trial.kubectl("delete", "pod", "-n", trial.namespace, "jupyter-me")
    notebook()
    assert trial.inside("jupyter-me", "cat", "/home/jovyan/file") == "kept"
    trial.helm("upgrade", "hub", str(chart), "--reuse-values", "--set=proxy.chp.pdb.enabled=true", "--wait")
    trial.helm("uninstall", "hub", "--wait")


PLAYBOOK = """
- hosts: localhost
  connection: local
  gather_facts: false
  module_defaults: {group/kubernetes.core.k8s: {namespace: PLACE}}
  tasks:
  - kubernetes.core.k8s:
      wait: true
      definition:
        apiVersion: apps/v1
        kind: Deployment
        metadata: {name: web}
        spec:
          replicas: 2
          selector: {matchLabels: {app: web}}
          template:
            metadata: {labels: {app: web}}
            spec:
              terminationGracePeriodSeconds: 1
              containers: [{name: web, image: skiff.local/toolbox:latest, command: [sleep, infinity]}]
  - kubernetes.core.k8s_scale: {kind: Deployment, name: web, replicas: 3, wait_timeout: 60}
  - kubernetes.core.k8s_info: {kind: Pod, label_selectors: [app=web], wait: true}
    register: found
  - kubernetes.core.k8s_exec: {pod: "{{ found.resources[0].metadata.name }}", command: echo hello}
    register: said
  - assert: {that: [found.resources | length == 3, "'hello' in said.stdout"]}
  - kubernetes.core.k8s: {state: STATE, kind: Deployment, name: web, wait: true}
"""


def test_ansible(trial: Trial) -> None:
    """A playbook creates, scales, recreates and removes a Deployment and runs a command, in one namespace."""
    run(sys.executable, "-m", "pip", "install", "-q", f"--target={trial.directory}/lib", "ansible-core", "kubernetes")
    core = (
        next((trial.directory / "lib").glob("ansible_core-*.dist-info")).name.removesuffix(".dist-info").split("-")[1]
    )
    place = trial.directory / "ansible_collections/kubernetes"
    place.mkdir(parents=True)
    (place / "core").symlink_to(trial.sources / "kubernetes.core")
    number = yaml.safe_load((place / "core/galaxy.yml").read_text())["version"]
    trial.program = f"Ansible {core} with kubernetes.core {number}"
    here = ("-n", trial.namespace)
    admin = yaml.safe_load(trial.kubectl.cluster.kubeconfig.read_text())["clusters"][0]["cluster"]
    (trial.directory / "ca.crt").write_bytes(base64.b64decode(admin["certificate-authority-data"]))
    login = {
        "K8S_AUTH_HOST": admin["server"],
        "K8S_AUTH_SSL_CA_CERT": str(trial.directory / "ca.crt"),
        "K8S_AUTH_API_KEY": trial.editor("ansible"),
    }
    paths = {
        "PYTHONPATH": f"{trial.directory}/lib",
        "ANSIBLE_COLLECTIONS_PATH": str(trial.directory),
        "LC_ALL": "C.UTF-8",
    }
    variables = [f"{key}={value}" for key, value in {**login, **paths, "KUBECONFIG": "/dev/null"}.items()]
    for state in ("present", "absent"):
        book = trial.directory / f"{state}.yml"
        book.write_text(PLAYBOOK.replace("PLACE", trial.namespace).replace("STATE", state))
        play = (
            "-m",
            "ansible.cli.playbook",
            "-i",
            "localhost,",
            f"-eansible_python_interpreter={sys.executable}",
            book,
        )
        trial.kubectl.cluster.run("env", *variables, sys.executable, *play, timeout=200)
        deployment_names = trial.kubectl("get", "deployments", "-o=name", *here).stdout.strip()
        assert deployment_names == ("deployment.apps/web" if state == "present" else "")
        trial.kubectl("delete", "deployments", "--all", *here)
