"""Loads `--admission-control-config-file`, including webhooks and policies from static manifests (KEP-5793).

Static manifests take effect before the API is up, cannot be changed through it, and also apply to the resources that
configure admission.
"""

import logging
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import orjson

from apimachinery import Obj, errors
from apimachinery.decode import Decoded, decode_value
from apimachinery.errors import StatusError
from apimachinery.fields import quote
from apimachinery.resources import ResourceInfo
from apimachinery.schema import yaml_body
from apiserver.admission.chain import Plugin
from apiserver.admission.webhooks import Webhooks
from apiserver.config_reload import ReloadableFile
from apiserver.webhooks.credentials import WebhookCredentials
from apiserver.webhooks.matching import REGISTRATION
from component_base.clock import Clock
from kinds import write_strategy
from kinds.admissionregistration.webhook_configuration import RESERVED, STATIC_MANIFEST_SUFFIX
from kinds.resources import require
from kinds.validation import validate_create
from serving import config_file

log = logging.getLogger(__name__)
FLAG, API_VERSION = "admission-control-config-file", f"{REGISTRATION}/v1"
#: The configuration kinds that have `staticManifestsDir`, keyed by plugin name.
KINDS = {
    "MutatingAdmissionPolicy": "MutatingAdmissionPolicyConfiguration",
    "MutatingAdmissionWebhook": "WebhookAdmissionConfiguration",
    "ValidatingAdmissionPolicy": "ValidatingAdmissionPolicyConfiguration",
    "ValidatingAdmissionWebhook": "WebhookAdmissionConfiguration",
}

#: Plugins whose configuration has no `kind`, by its only field.
OLD = {"imagePolicy": "ImagePolicyWebhook", "podNodeSelectorPluginConfig": "PodNodeSelector"}


class PluginConfiguration(config_file.StrictConfig, frozen=True):
    name: str
    #: Path of a file that holds the `configuration`, relative to this file's directory.
    path: str = ""
    configuration: dict[str, Any] | None = None


class AdmissionConfiguration(config_file.StrictConfig, frozen=True):
    apiVersion: str
    kind: str
    plugins: tuple[PluginConfiguration, ...] = ()


class ManifestConfiguration(config_file.StrictConfig, frozen=True):
    apiVersion: str
    kind: str
    staticManifestsDir: str = ""
    kubeConfigFile: str = ""

    def __post_init__(self) -> None:
        directory = self.staticManifestsDir
        if directory and not (Path(directory).is_absolute() and Path(directory).is_dir()):
            raise ValueError(f"staticManifestsDir must be an absolute path to a directory, got {directory!r}")


def configure(plugins: Iterable[Plugin], file: str, clock: Clock) -> dict[str, str]:
    """Passes each plugin its section of the admission configuration file.

    Returns the static manifest directories, keyed by plugin name. Raises OSError, or ValueError naming the file.
    """
    directories, named = {}, {plugin.name: plugin for plugin in plugins}
    try:
        for part in _parts(Path(file).read_bytes(), Path(file).name):
            data = orjson.dumps(part.configuration)
            if part.configuration is None and part.path:
                data = (Path(file).parent / part.path).read_bytes()
            plugin = named.pop(part.name, None)  # the first section for a plugin wins
            if data == b"null":
                continue
            if plugin is None or (plugin.name not in KINDS and type(plugin).configure is Plugin.configure):
                log.warning("--%s: ignoring the configuration of plugin %s", FLAG, part.name)
            elif plugin.name not in KINDS:
                plugin.configure(data)
            else:
                chosen = config_file.decode(data, KINDS[plugin.name], ("v1",), ManifestConfiguration)
                if chosen.kubeConfigFile and isinstance(plugin, Webhooks):
                    plugin.callers = WebhookCredentials(chosen.kubeConfigFile, clock)
                directories[plugin.name] = chosen.staticManifestsDir
    except (StatusError, ValueError) as error:
        raise ValueError(f"--{FLAG}: {file}: {error}") from None
    return {name: directory for name, directory in directories.items() if directory}


def _parts(data: bytes, file: str) -> Sequence[PluginConfiguration]:
    """Returns the per-plugin sections of a file. A legacy file has no `kind` and is itself a plugin's configuration."""
    given = yaml_body.parse(data)[0]
    if isinstance(given, dict) and "kind" not in given and (old := [OLD[key] for key in given if key in OLD]):
        return [PluginConfiguration(name, file) for name in old]
    versions = "v1", "apiserver.k8s.io/v1alpha1"
    return config_file.decode(data, "AdmissionConfiguration", versions, AdmissionConfiguration).plugins


def follow(plugin: Plugin, folder: str, clock: Clock) -> Callable[[], Coroutine[Any, Any, None]]:
    """Loads a manifest directory into the plugin's `listeners`, and returns a task function that reloads it on change.

    Raises OSError, or ValueError naming the file. If a reload fails, the previous objects stay in effect.
    """
    followed = ReloadableFile(FLAG, folder, "manifest_admission", clock, plugin=plugin.name)
    present: dict[tuple[str, str], Obj] = {}

    def use(content: bytes) -> None:
        found = read(orjson.loads(content), plugin.listeners)
        for key in sorted(present.keys() | found.keys()):
            old, new = present.pop(key, None), found.get(key)
            if old != new:
                plugin.listeners[key[0]](old, new)
        present.update(found)

    async def changed(content: bytes) -> None:
        use(content)

    followed.first(use)
    return partial(followed.run, changed)


def read(files: Mapping[str, str], plurals: Iterable[str]) -> dict[tuple[str, str], Obj]:
    """Parses and validates manifests into objects keyed by (plural, name). Raises ValueError naming the file."""
    kinds = {info.kind: info for info in (require(API_VERSION, plural) for plural in plurals)}
    found: dict[tuple[str, str], Obj] = {}
    places: dict[tuple[str, str], str] = {}
    for file, text in files.items():
        try:
            for document in yaml_body.split(text):
                value, repeated = yaml_body.parse(document.encode())
                for one in _items(value):
                    if one["apiVersion"] != API_VERSION or one["kind"] not in kinds:
                        raise ValueError(f"{one['kind']} is not one of {', '.join(kinds)} in {API_VERSION}")
                    info = kinds[one["kind"]]
                    obj = _checked(info, decode_value(info, one, repeated))
                    key = info.plural, obj["metadata"]["name"]
                    if key in found:
                        raise ValueError(f"{info.kind} {quote(key[1])} is also in {places[key]}")
                    found[key], places[key] = obj, file
        except (StatusError, ValueError) as error:
            raise ValueError(f"{file}: {error}") from None
    names = {name for plural, name in found if not plural.endswith("bindings")}
    for key, obj in found.items():
        if (policy := (obj.get("spec") or {}).get("policyName", "")) and policy not in names:
            raise ValueError(f"{places[key]}: {quote(key[1])} binds {quote(policy)}, which no manifest defines")
    return found


def _items(value: Any) -> Iterator[Obj]:
    """The object of a document, or those of its list."""
    if not isinstance(value, dict) or not isinstance(kind := value.get("kind"), str) or "apiVersion" not in value:
        raise ValueError("a document has no apiVersion and kind")
    if not kind.endswith("List"):
        yield value
        return
    items, head = value.get("items") or [], {"apiVersion": value["apiVersion"], "kind": kind.removesuffix("List")}
    for one in items if isinstance(items, list) else [items]:
        yield from _items({**head, **one} if isinstance(one, dict) else one)


def _checked(info: ResourceInfo, decoded: Decoded) -> Obj:
    """The object with its defaults. Raises ValueError, or StatusError as the API would."""
    if decoded.findings:
        raise ValueError(f"strict decoding error: {', '.join(decoded.findings)}")
    obj = decoded.obj
    write_strategy.apply_defaults(info, obj)
    name = (obj.get("metadata") or {}).get("name") or ""
    if problems := [one for one in validate_create(info, obj) if one.detail != RESERVED]:
        raise errors.invalid(info.group, info.kind, name, problems)
    if not name.endswith(STATIC_MANIFEST_SUFFIX):
        raise ValueError(f"the name {quote(name)} must end with {quote(STATIC_MANIFEST_SUFFIX)}")
    spec = obj.get("spec") or {}
    needs = [f"spec.{field}" for field in ("paramKind", "paramRef") if field in spec]
    needs += ["clientConfig.service" for hook in obj.get("webhooks") or () if "service" in hook["clientConfig"]]
    if needs:
        raise ValueError(f"{quote(name)} has {needs[0]}, which is not supported in static manifests")
    return {**obj, "metadata": {"name": name}}
