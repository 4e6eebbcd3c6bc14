"""Test hosts with their own network, mounts and processes, on which skiff runs with its default directories."""

import subprocess
from pathlib import Path

from component_base.processes import child_pids
from skiff.node.config.settings import DEFAULT_STATE
from tests.networks.topology import Host, Topology

_BOOT = """
for name in etc opt; do
  mkdir $name $name.work
  mount -t overlay overlay -o lowerdir=/$name,upperdir=$PWD/$name,workdir=$PWD/$name.work /$name
done
mkdir lib log
mount --bind log /var/log
mount --bind lib /var/lib
mount -t tmpfs -o mode=755 tmpfs /run
mount --make-rshared /
rm -rf /etc/cni /etc/kubernetes /etc/crictl.yaml /etc/skiff /opt/cni /etc/resolv.conf
echo nameserver 192.168.1.1 > /etc/resolv.conf
echo 127.0.0.1 localhost > /etc/hosts
echo ready
read -r
"""


class Machine(Host):
    """Commands run in the namespaces of the host's first process."""

    pid: int

    @property
    def prefix(self) -> list[str]:
        return ["nsenter", f"--target={self.pid}", "--net", "--mount", "--pid"]

    def path(self, path: str) -> Path:
        """Returns the path under which the test sees a file of this host."""
        return Path(f"/proc/{self.pid}/root{path}")

    def write(self, path: str, text: str) -> None:
        self.run("sh", "-ec", 'mkdir -p "$(dirname "$0")"; cat > "$0"', path, input=text)


class Lan(Topology):
    def machine(self, name: str, address: str) -> Machine:
        host = self.host(name, "192.168.1.1", lan=f"{address}/24")
        host.directory.mkdir()
        unshare = ("unshare", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child")
        pipe = subprocess.PIPE
        init = self.enter_context(
            host.popen(*unshare, "bash", "-ec", _BOOT, cwd=host.directory, stdin=pipe, stdout=pipe)
        )
        assert init.stdout is not None
        assert init.stdout.readline() == "ready\n"
        machine = Machine(DEFAULT_STATE, host.namespace, {"SKIFF_HOST_RECORD_DIR": ""})
        machine.name = name
        (machine.pid,) = child_pids(init.pid)
        return machine

    def describe(self) -> str:
        logs = "supervisor.log kube_proxy.log kubelet.log cri_shim.log containerd.log pods/*/*/*.log"
        script = f"ip route; cd /var/log/skiff && tail -n 8 {logs}"
        reports = [
            f"== {name}\n{host.run('sh', '-c', script, check=False).stdout}" for name, host in self.nodes.items()
        ]
        return "\n".join([*reports, self.kubectl.cluster.state()])
