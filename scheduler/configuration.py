"""Parses a KubeSchedulerConfiguration: profiles, plugins and their arguments, and pod backoff.

`config.yaml` is its schema, and rejects what upstream's scheduler rejects.
"""

from collections.abc import Sequence

from apimachinery import Obj
from kubeclient.kubeconfig import KubeConfigError
from scheduler.extenders import Extender
from scheduler.framework.profile import DEFAULT_SCORE_WEIGHTS, ProfileConfig, ProfileConfigs
from serving.config_file import validate_config


def read(config: Obj, spec: Obj) -> tuple[ProfileConfigs, tuple[float, float], Sequence[Extender]]:
    """Parses a KubeSchedulerConfiguration, and returns its profiles, the (initial, maximum) pod backoff in seconds, and
    its extenders.

    Raises ValueError if it is invalid.
    """
    try:
        extenders = [Extender(entry) for entry in sorted(config["extenders"], key=lambda entry: entry["ignorable"])]
    except (ValueError, KubeConfigError) as error:
        raise ValueError(f"extenders: {error}") from error
    managed = [entry for extender in config["extenders"] for entry in extender["managedResources"]]
    names = [resource["name"] for resource in managed if resource["ignoredByScheduler"]]
    ignored = {"ignoredResources": names} if names else {}
    configs: dict[str, ProfileConfig] = {}
    if not config["profiles"]:
        configs["default-scheduler"] = ProfileConfig(arguments={"NodeResourcesFit": ignored})
    for index, profile in enumerate(profiles := config["profiles"]):
        field_path = f"profiles[{index}]"
        plugin_args = {entry["name"]: entry["args"] for entry in profile["pluginConfig"]}
        name = profile["schedulerName"] or ("default-scheduler" if len(profiles) == 1 else "")
        if not name:
            raise ValueError(f"{field_path}.schedulerName: Required value")
        args = {}
        for plugin, schema in spec["arguments"].items():  # upstream ignores args of unknown plugins
            if plugin_args.get(plugin, {}).get("kind", f"{plugin}Args") != f"{plugin}Args":
                raise ValueError(f"{field_path}.pluginConfig: {plugin}: kind: must be {plugin}Args")
            args[plugin] = validate_config(
                plugin_args.get(plugin, {}), schema, f"{field_path}.pluginConfig: {plugin}: "
            )
        args["NodeResourcesFit"] |= ignored
        enabled = {point: _enabled_plugins(profile["plugins"], point, spec, field_path) for point in profile["plugins"]}
        for point, required in (("queueSort", "PrioritySort"), ("bind", "DefaultBinder")):
            if not enabled[point]:
                raise ValueError(f"{field_path}.plugins.{point}: {required} must be enabled")
        preempts = "DefaultPreemption" in enabled["postFilter"]
        configs[name] = ProfileConfig(list(enabled["filter"]), enabled["score"], args, preempts)
    return configs, (config["podInitialBackoffSeconds"], config["podMaxBackoffSeconds"]), extenders


def _enabled_plugins(plugin_sets: Obj, point: str, spec: Obj, field_path: str) -> dict[str, int]:
    """The plugins of an extension point in their order, with their weights.

    First come those of `multiPoint` that the point itself names, too, then the others of `multiPoint`, to which the
    defaults belong, then the others of the point.
    """
    points = {**spec["plugins"], **spec["others"]}
    explicit = {plugin["name"]: plugin["weight"] or 1 for plugin in plugin_sets[point]["enabled"]}
    multi_point = {plugin["name"]: plugin["weight"] or 1 for plugin in plugin_sets["multiPoint"]["enabled"]}
    disabled = {plugin["name"] for plugin in plugin_sets["multiPoint"]["disabled"]}
    disabled_here = {plugin["name"] for plugin in plugin_sets[point]["disabled"]}
    for name in {**multi_point, **explicit}:
        if name not in points or (name in explicit and point not in (*points[name], "multiPoint")):
            raise ValueError(f"{field_path}.plugins.{point}: plugin {name} does not exist for this extension point")
    if "*" in disabled_here:
        return explicit
    multi_point = {
        name: DEFAULT_SCORE_WEIGHTS.get(name, 1) for name in spec["plugins"] if not disabled & {name, "*"}
    } | multi_point
    multi_point = {
        name: weight for name, weight in multi_point.items() if point in points[name] and name not in disabled_here
    }
    return {name: weight for name, weight in explicit.items() if name in multi_point} | multi_point | explicit
