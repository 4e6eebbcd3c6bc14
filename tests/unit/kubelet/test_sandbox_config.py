"""What the runtime is told about a pod's sandbox."""

from kubelet.containers.config import sandbox_config
from kubelet.containers.dns import ResolvConf
from skiff_pb.cri import runtime_pb2 as cri
from tests.unit.kubelet.pods import make_pod


def test_a_host_port_is_published_only_at_its_host_ip() -> None:
    port = {"containerPort": 53, "hostPort": 5353, "hostIP": "127.0.0.1", "protocol": "UDP"}
    pod = make_pod("a", "b", extra={"b": {"ports": [port]}})
    config = sandbox_config(pod, attempt=0, hostname="p", resolver=ResolvConf(), log_dir="/logs", cgroup_parent="")
    assert list(config.port_mappings) == [
        cri.PortMapping(protocol=cri.UDP, container_port=53, host_port=5353, host_ip="127.0.0.1")
    ]
