"""Scheduling profiles: the enabled filter and score plugins, and their weights."""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from copy import copy
from dataclasses import dataclass, field
from typing import Any

from kubeclient.views import LabelSelector
from scheduler.cache import Cache
from scheduler.plugins import Filter, Score
from scheduler.plugins.dynamic_resources import DynamicResources
from scheduler.plugins.inter_pod_affinity import InterPodAffinity, NamespaceLabels
from scheduler.plugins.node_constraints import (
    NodeAffinity,
    NodeDeclaredFeatures,
    NodeNamePreFilter,
    NodePorts,
    NodeUnschedulable,
)
from scheduler.plugins.node_resources import BalancedAllocation, ImageLocality, NodeResourcesFit
from scheduler.plugins.taints import TaintToleration
from scheduler.plugins.topology_spread import PodTopologySpread
from scheduler.plugins.volume_binding import VolumeBinding
from scheduler.plugins.volume_limits import NodeVolumeLimits, VolumeRestrictions, VolumeZone
from scheduler.pod_info import PodInfo
from scheduler.storage import StorageCache

#: Score plugins with their weights.
Weighted = Sequence[tuple[Score, float]]
#: The weights of upstream's default plugins that score.
SCORES = {
    "TaintToleration": 3,
    "NodeAffinity": 2,
    "NodeResourcesFit": 1,
    "VolumeBinding": 1,
    "PodTopologySpread": 2,
    "InterPodAffinity": 2,
    "DynamicResources": 2,
    "NodeResourcesBalancedAllocation": 1,
    "ImageLocality": 1,
}
#: These only look at the pod and the Node.
NODE_ONLY_PLUGINS = frozenset({"NodeUnschedulable", "TaintToleration", "NodeAffinity"})
#: These count pods in domains.
_TOPOLOGY_PLUGINS = "PodTopologySpread", "InterPodAffinity"
#: Their result may change when pods leave a node. Removing a pod alone frees no DRA device.
_POD_DEPENDENT_PLUGINS = "NodePorts", "NodeResourcesFit", "VolumeRestrictions", "NodeVolumeLimits"


@dataclass(frozen=True, slots=True)
class ProfileConfig:
    """The settings of one profile in a KubeSchedulerConfiguration. The defaults are upstream's."""

    #: The names of the plugins that filter, in their order; None: all.
    filters: Sequence[str] | None = None
    scores: Mapping[str, int] = field(default_factory=SCORES.copy)
    #: Plugin arguments by plugin name, with upstream's field names.
    arguments: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    preempts: bool = True


#: By the `spec.schedulerName` of the pods that they are for.
ProfileConfigs = Mapping[str, ProfileConfig]


class Profile:
    """A scheduling profile: its plugins in order, with the weights of the scores.

    Plugins not in `domain_filters` and `relative_scores` evaluate each node independently: for pods with the same
    signature, their results only change with the node and, for `NodeResourcesFit` and `BalancedAllocation`, with its
    usage. Of these filters, preemption can change the result of `node_filters`, but not of `unresolvable_filters`.
    """

    def __init__(
        self,
        cache: Cache,
        labels_of: NamespaceLabels,
        volumes: VolumeBinding,
        storage: StorageCache,
        devices: DynamicResources,
        selector_of: Callable[[PodInfo], LabelSelector] = lambda pod: LabelSelector(),
        choice: ProfileConfig = ProfileConfig(),
    ) -> None:
        """`selector_of`: see PodTopologySpread."""
        self.preempts, self.arguments = choice.preempts, defaultdict(dict, choice.arguments)
        plugins: tuple[Any, ...] = (
            NodeUnschedulable(),
            TaintToleration(),
            NodeAffinity(**self.arguments["NodeAffinity"]),
            NodePorts(),
            NodeResourcesFit(devices.is_provided, **self.arguments["NodeResourcesFit"]),
            VolumeRestrictions(cache, storage),
            NodeVolumeLimits(cache, storage),
            volumes,
            VolumeZone(storage),
            PodTopologySpread(cache, selector_of, **self.arguments["PodTopologySpread"]),
            InterPodAffinity(cache, labels_of, **self.arguments["InterPodAffinity"]),
            devices,
            BalancedAllocation(**self.arguments["NodeResourcesBalancedAllocation"]),
            ImageLocality(),
            NodeDeclaredFeatures(),
        )
        known = {plugin.name: plugin for plugin in plugins}
        usual = [name for name, plugin in known.items() if hasattr(plugin, "filter")]
        names = usual if choice.filters is None else choice.filters
        named = [NodeNamePreFilter()] if "NodeAffinity" in names else []
        self.filters: list[Filter] = [*named, *(known[name] for name in names if name in known)]
        self.fit = next((plugin for plugin in self.filters if isinstance(plugin, NodeResourcesFit)), None)
        self.scores: Weighted = [(known[name], weight) for name, weight in choice.scores.items()]
        alone = NodeResourcesFit, BalancedAllocation, VolumeBinding, DynamicResources
        self.relative_scores = [(plugin, weight) for plugin, weight in self.scores if not isinstance(plugin, alone)]
        self.domain_filters = [plugin for plugin in self.filters if plugin.name in _TOPOLOGY_PLUGINS]
        self.node_filters = [plugin for plugin in self.filters if plugin.name in _POD_DEPENDENT_PLUGINS]
        self.lasting_filters = [
            one for one in self.filters if one.name not in (*_TOPOLOGY_PLUGINS, *_POD_DEPENDENT_PLUGINS)
        ]

    def joined(self, filter_and_score: Any, lasting: Filter) -> "Profile":
        """Returns a copy with the extenders' results for one pod. Preemption cannot change the `unresolvable` part."""
        profile = copy(self)
        profile.filters, profile.scores = [*self.filters, filter_and_score], [*self.scores, (filter_and_score, 1.0)]
        profile.lasting_filters = [*self.lasting_filters, lasting]
        return profile
