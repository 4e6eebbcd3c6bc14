"""Upstream's control plane, without kubelets, in the network namespace of a test cluster."""

import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

from tests.e2e.cluster import NODE_IP, Cluster, eventually
from tests.support.hosts.host import Host

BINARIES = Path(os.environ.get("SKIFF_TEST_IMPORT", ""))
SERVICE_CIDR, POD_CIDR = "10.43.0.0/16", "10.42.0.0/16"
KUBEADM_CONFIG = """
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: {address}}}
nodeRegistration: {{name: server, criSocket: "unix:///nonexistent"}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: {version}
certificatesDir: {pki}
encryptionAlgorithm: ECDSA-P256
networking: {{serviceSubnet: {services}, podSubnet: {pods}}}
"""


class UpstreamControlPlane(ExitStack):
    """Has certificates from kubeadm. Closing it kills the processes, so kine leaves its WAL as after a power loss."""

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        super().__init__()
        directory.mkdir()
        self.directory = directory
        self.pki = directory / "pki"
        self.kubeconfig = directory / "super-admin.conf"
        self.host = Host(
            directory,
            "upstream",
            {**cluster.environment, "KUBECONFIG": str(self.kubeconfig)},
            namespace=cluster.namespace,
        )
        version = cluster.run(BINARIES / "kubeadm", "version", "-o=short").stdout.strip().partition("-")[0]
        (directory / "kubeadm.yaml").write_text(
            KUBEADM_CONFIG.format(address=NODE_IP, version=version, pki=self.pki, services=SERVICE_CIDR, pods=POD_CIDR)
        )
        self.kubeadm("certs", "all")
        self.kubeadm("kubeconfig", "super-admin", f"--kubeconfig-dir={directory}")

    def kubeadm(self, *phase: str) -> None:
        self.host.run(BINARIES / "kubeadm", "init", "phase", *phase, f"--config={self.directory}/kubeadm.yaml")

    def start(self, binary: str, *flags: str) -> None:
        with (self.directory / f"{binary}.log").open("w") as log:
            process = self.host.popen(
                BINARIES / binary, *flags, stdout=log, stderr=subprocess.STDOUT, cwd=self.directory
            )
        self.callback(process.wait)
        self.callback(process.kill)

    def start_kubernetes(self, encryption_config: Path) -> None:
        """Starts the apiserver and the controller manager on the datastore at port 2379."""
        self.start(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            f"--advertise-address={NODE_IP}",
            f"--tls-cert-file={self.pki}/apiserver.crt",
            f"--tls-private-key-file={self.pki}/apiserver.key",
            f"--client-ca-file={self.pki}/ca.crt",
            f"--service-cluster-ip-range={SERVICE_CIDR}",
            "--service-node-port-range=20000-32767",
            "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
            f"--service-account-key-file={self.pki}/sa.pub",
            f"--service-account-signing-key-file={self.pki}/sa.key",
            f"--encryption-provider-config={encryption_config}",
            "--etcd-compaction-interval=10s",
            "--authorization-mode=Node,RBAC",
            "--allow-privileged",
        )
        eventually(lambda: self.host.run("kubectl", "get", "--raw=/readyz"), "upstream's apiserver is ready", pause=1)
        self.start(
            "kube-controller-manager",
            f"--kubeconfig={self.kubeconfig}",
            "--secure-port=0",
            "--leader-elect=false",
            "--use-service-account-credentials",
            "--allocate-node-cidrs",
            f"--cluster-cidr={POD_CIDR}",
            f"--root-ca-file={self.pki}/ca.crt",
            f"--service-account-private-key-file={self.pki}/sa.key",
        )
