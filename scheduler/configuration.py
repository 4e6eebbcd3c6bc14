"""Parses a KubeSchedulerConfiguration: profiles, plugins and their arguments, and pod backoff.

`config.yaml` is its schema, and rejects what upstream's scheduler rejects.
"""

from collections.abc import Sequence

from apimachinery import Obj
from kubeclient.kubeconfig import KubeConfigError
from scheduler.extenders import Extender
from scheduler.framework.profile import SCORES, ProfileConfig, ProfileConfigs
from serving.config_file import validate_config


def read(config: Obj, known: Obj) -> tuple[ProfileConfigs, tuple[float, float], Sequence[Extender]]:
    """Returns the profiles, the (initial, maximum) backoff in seconds, and the extenders. Raises ValueError."""
    try:
        extenders = [Extender(one) for one in sorted(config["extenders"], key=lambda one: one["ignorable"])]
    except (ValueError, KubeConfigError) as error:
        raise ValueError(f"extenders: {error}") from error
    managed = [one for extender in config["extenders"] for one in extender["managedResources"]]
    names = [resource["name"] for resource in managed if resource["ignoredByScheduler"]]
    theirs = {"ignoredResources": names} if names else {}
    chosen: dict[str, ProfileConfig] = {}
    if not config["profiles"]:
        chosen["default-scheduler"] = ProfileConfig(arguments={"NodeResourcesFit": theirs})
    for number, profile in enumerate(profiles := config["profiles"]):
        place, given = f"profiles[{number}]", {one["name"]: one["args"] for one in profile["pluginConfig"]}
        name = profile["schedulerName"] or ("default-scheduler" if len(profiles) == 1 else "")
        if not name:
            raise ValueError(f"{place}.schedulerName: Required value")
        args = {}
        for plugin, schema in known["arguments"].items():  # upstream ignores args of unknown plugins
            args[plugin] = validate_config(given.get(plugin, {}), schema, f"{place}.pluginConfig: {plugin}: ")
        args["NodeResourcesFit"] |= theirs
        enabled = {point: _enabled(profile["plugins"], point, known, place) for point in profile["plugins"]}
        for point, needed in (("queueSort", "PrioritySort"), ("bind", "DefaultBinder")):
            if not enabled[point]:
                raise ValueError(f"{place}.plugins.{point}: {needed} must be enabled")
        preempts = "DefaultPreemption" in enabled["postFilter"]
        chosen[name] = ProfileConfig(list(enabled["filter"]), enabled["score"], args, preempts)
    return chosen, (config["podInitialBackoffSeconds"], config["podMaxBackoffSeconds"]), extenders


def _enabled(sets: Obj, point: str, known: Obj, place: str) -> dict[str, int]:
    """The plugins of an extension point in their order, with their weights.

    First come those of `multiPoint` that the point itself names, too, then the others of `multiPoint`, to which the
    defaults belong, then the others of the point.
    """
    points = {**known["plugins"], **known["others"]}
    own = {plugin["name"]: plugin["weight"] or 1 for plugin in sets[point]["enabled"]}
    many = {plugin["name"]: plugin["weight"] or 1 for plugin in sets["multiPoint"]["enabled"]}
    off = {plugin["name"] for plugin in sets["multiPoint"]["disabled"]}
    off_here = {plugin["name"] for plugin in sets[point]["disabled"]}
    for name in {**many, **own}:
        if name not in points or (name in own and point not in (*points[name], "multiPoint")):
            raise ValueError(f"{place}.plugins.{point}: plugin {name} does not exist for this extension point")
    if "*" in off_here:
        return own
    many = {name: SCORES.get(name, 1) for name in known["plugins"] if not off & {name, "*"}} | many
    many = {name: weight for name, weight in many.items() if point in points[name] and name not in off_here}
    return {name: weight for name, weight in own.items() if name in many} | many | own
