"""Scheduling profiles: the enabled filter and score plugins, and their weights."""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from copy import copy
from dataclasses import dataclass, field
from typing import Any

from kubeclient.views import LabelSelector
from scheduler.cache import Cache
from scheduler.plugins import FilterPlugin, ScorePlugin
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
WeightedPlugins = Sequence[tuple[ScorePlugin, float]]
#: The weights of upstream's default plugins that score.
DEFAULT_SCORE_WEIGHTS = {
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
    scores: Mapping[str, int] = field(default_factory=DEFAULT_SCORE_WEIGHTS.copy)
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
        config: ProfileConfig = ProfileConfig(),
    ) -> None:
        """`selector_of`: see PodTopologySpread."""
        self.preempts = config.preempts
        self.arguments = defaultdict(dict, config.arguments)
        plugins: tuple[Any, ...] = (
            NodeUnschedulable(),
            TaintToleration(),
            NodeAffinity(**self.arguments["NodeAffinity"]),
            NodePorts(),
            NodeResourcesFit(devices.is_dra_resource, **self.arguments["NodeResourcesFit"]),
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
        by_name = {plugin.name: plugin for plugin in plugins}
        default_filters = [name for name, plugin in by_name.items() if hasattr(plugin, "filter")]
        names = default_filters if config.filters is None else config.filters
        pre_filters = [NodeNamePreFilter()] if "NodeAffinity" in names else []
        self.filters: list[FilterPlugin] = [*pre_filters, *(by_name[name] for name in names if name in by_name)]
        self.fit = next((plugin for plugin in self.filters if isinstance(plugin, NodeResourcesFit)), None)
        self.scores: WeightedPlugins = [(by_name[name], weight) for name, weight in config.scores.items()]
        per_node_scorers = NodeResourcesFit, BalancedAllocation, VolumeBinding, DynamicResources
        self.relative_scores = [
            (plugin, weight) for plugin, weight in self.scores if not isinstance(plugin, per_node_scorers)
        ]
        self.domain_filters = [plugin for plugin in self.filters if plugin.name in _TOPOLOGY_PLUGINS]
        self.node_filters = [plugin for plugin in self.filters if plugin.name in _POD_DEPENDENT_PLUGINS]
        self.unresolvable_filters = [
            f for f in self.filters if f.name not in (*_TOPOLOGY_PLUGINS, *_POD_DEPENDENT_PLUGINS)
        ]

    def with_extender_results(self, filter_and_score: Any, unresolvable: FilterPlugin) -> "Profile":
        """Returns a copy of this scheduling profile that also applies the scheduler extenders' responses for one pod.

        `unresolvable` holds the node rejections that preemption cannot resolve.
        """
        profile = copy(self)
        profile.filters = [*self.filters, filter_and_score]
        profile.scores = [*self.scores, (filter_and_score, 1.0)]
        profile.unresolvable_filters = [*self.unresolvable_filters, unresolvable]
        return profile
