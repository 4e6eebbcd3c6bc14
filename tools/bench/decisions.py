"""CPU of one decision of the scheduler, without reading and writing: `python -m tools.bench decisions --nodes 5000`."""

import argparse
import time

import msgspec

from component_base.clock import SystemClock
from component_base.rng import seeded
from kubeclient.informer import InformerFactory
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from scheduler.cache import Cache
from scheduler.devices.state import DraCache
from scheduler.framework.profile import Profile
from scheduler.framework.scheduling_cycle import EquivalenceCache, schedule_pod
from scheduler.plugins.dynamic_resources import DynamicResources
from scheduler.plugins.volume_binding import VolumeBinding
from scheduler.pod_info import PodInfo
from scheduler.views import Node, Pod
from tests.unit.scheduler.builders import MemoryStorage
from tools.bench.scheduling import KINDS, pod
from tools.bench.simulated_nodes import node


def measure(nodes: int, pods: int, kind: str) -> float:
    """Seconds for a pod, which is then counted on its node."""
    cache, storage, rng = Cache(), MemoryStorage(), seeded(1)
    for number in range(nodes):
        cache.set_node(msgspec.convert(node(number), Node))
    devices = DraCache(InformerFactory(RestClient(KubeConfig("http://none")), SystemClock()))
    profile = Profile(cache, lambda namespace: {}, VolumeBinding(storage), storage, DynamicResources(devices))
    equivalence_cache = EquivalenceCache(cache.table, profile)
    waiting = []
    for number in range(pods):
        body = pod(number, kind)
        body["metadata"] |= {"uid": f"p{number}", "namespace": "bench"}
        waiting.append(PodInfo(msgspec.convert(body, Pod)))
    start_time = time.process_time()
    for item in waiting:
        decision = schedule_pod(item, cache.table, profile, rng, "", equivalence_cache)
        assert decision.node is not None, decision.message
        cache.assume(item, decision.node)
    return (time.process_time() - start_time) / pods


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=5000)
    parser.add_argument("--pods", type=int, default=2000)
    args = parser.parse_args()
    for kind in KINDS:
        print(f"{kind:10}{measure(args.nodes, args.pods, kind) * 1000:6.2f} ms", flush=True)
